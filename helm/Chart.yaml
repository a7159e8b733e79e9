apiVersion: v2
name: holdfast
description: A high-availability L2TP Network Server (LNS) for internet providers, run as a cluster behind one anycast address
type: application
version: 0.5.0
appVersion: "0.5.0"
kubeVersion: ">=1.20.0-0"
keywords: [l2tp, lns, ppp, isp, bgp, anycast]
annotations:
  artifacthub.io/license: Apache-2.0
