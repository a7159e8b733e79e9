{{- $name := include "holdfast.name" . }}
{{- $patience := sub (int .Values.terminationGracePeriodSeconds) 30 }}
{{- $isAnycast := include "holdfast.isAnycast" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.replicas }}
  # All members must run to form a new cluster, and a member that is down must not block the other pods.
  podManagementPolicy: Parallel
  updateStrategy:
    rollingUpdate:
      partition: {{ .Values.partition }}
  selector:
    matchLabels: {{- include "holdfast.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "holdfast.selector" . | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
      annotations:
        # Covers only the settings that need a restart. The running members reload all other settings.
        checksum/configuration: {{ include "holdfast.restartKeys" . | sha256sum }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- if eq .Values.network "host" }}
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      {{- end }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        {{- with omit .Values.affinity "podAntiAffinity" }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if .Values.affinity.podAntiAffinity }}
        podAntiAffinity: {{- toYaml .Values.affinity.podAntiAffinity | nindent 10 }}
        {{- else }}
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "holdfast.selector" . | nindent 18 }}
        {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: {{ .Values.topologyKey }}
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "holdfast.selector" . | nindent 14 }}
      securityContext:
        {{- include "holdfast.podSecurity" . | nindent 8 }}
        {{- if eq .Values.network "pod" }}
        sysctls:
          - name: net.ipv4.ip_forward
            value: "1"
          - name: net.ipv6.conf.all.forwarding
            value: "1"
          # BIRD takes BFD's source port from this range (RFC 5881).
          - name: net.ipv4.ip_local_port_range
            value: "49152 65535"
        {{- end }}
      {{- if $isAnycast }}
      initContainers:
        - name: bird-config
          {{- include "holdfast.image" . | nindent 10 }}
          args:
            - anycast
            - bird-config
            - --log=stderr
            - --output=/run/bird/bird.conf
            {{- if eq .Values.network "host" }}
            # Calico's BIRD has port 179.
            - --listen-port=1790
            {{- end }}
          env: {{- include "holdfast.environment" . | nindent 12 }}
          securityContext: {{- include "holdfast.noPrivileges" . | nindent 12 }}
          volumeMounts:
            - name: configuration
              mountPath: /etc/holdfast
              readOnly: true
            - name: bird
              mountPath: /run/bird
      {{- end }}
      containers:
        - name: holdfast
          {{- include "holdfast.image" . | nindent 10 }}
          args: [run]
          env: {{- include "holdfast.environment" . | nindent 12 }}
          ports:
            - name: l2tp
              containerPort: 1701
              protocol: UDP
            - name: members
              containerPort: 1710
            - name: http
              containerPort: 9701
            {{- if (.Values.web).tlsSecret }}
            - name: web
              containerPort: 9702
            {{- end }}
          # Do not kill a member that is waiting for other members or loading a large session table.
          startupProbe:
            httpGet:
              path: /live
              port: http
            periodSeconds: 2
            failureThreshold: 1800
          livenessProbe:
            httpGet:
              path: /live
              port: http
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet:
              # The query lets a rolling update replace frozen members, which have no quorum.
              path: /ready?rollout
              port: http
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          lifecycle:
            preStop:
              exec:
                command: [/usr/bin/holdfast, cluster, turn, --patience={{ $patience }}s]
          # BPF and PERFMON are for the eBPF programs. Only L2TPv3 over IP and pseudowires need NET_RAW.
          securityContext:
            {{- include "holdfast.noPrivileges" . | nindent 12 }}
              add: [NET_ADMIN, BPF, PERFMON{{ if include "holdfast.usesRawSockets" . }}, NET_RAW{{ end }}]
          resources: {{- include "holdfast.resources" . | nindent 12 }}
          volumeMounts:
            - name: configuration
              mountPath: /etc/holdfast
              readOnly: true
            - name: data
              mountPath: /var/lib/holdfast
            - name: run
              mountPath: /run/holdfast
            - name: tun
              mountPath: /dev/net/tun
            {{- if $isAnycast }}
            - name: bird
              mountPath: /run/bird
            {{- end }}
        # Keeps the fast path and its counters alive while the holdfast container restarts.
        - name: keeper
          {{- include "holdfast.image" . | nindent 10 }}
          args: [keeper]
          securityContext: {{- include "holdfast.noPrivileges" . | nindent 12 }}
          resources: {{- toYaml .Values.birdResources | nindent 12 }}
        {{- if $isAnycast }}
        - name: bird
          {{- include "holdfast.image" . | nindent 10 }}
          command: [/usr/bin/bird, -f, -c, /run/bird/bird.conf, -s, /run/bird/bird.ctl]
          lifecycle:
            preStop:
              exec:
                # Keep the routes announced until the member has handed over its tunnels. This hook stops
                # nothing, because a daemon that exits before SIGTERM would kill the hook in its own container.
                command: [/usr/bin/holdfast, anycast, wait-for-exit]
          # BIRD runs as root for the BGP port and for BFD packets. It has only the capabilities listed here.
          securityContext:
            runAsUser: 0
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
              add: [NET_ADMIN, NET_BIND_SERVICE, NET_RAW]
          resources: {{- toYaml .Values.birdResources | nindent 12 }}
          volumeMounts:
            - name: bird
              mountPath: /run/bird
            - name: run
              mountPath: /run/holdfast
        # Withdraws the routes of a frozen member.
        - name: watch
          {{- include "holdfast.image" . | nindent 10 }}
          args: [anycast, watch]
          env: {{- include "holdfast.environment" . | nindent 12 }}
          securityContext:
            {{- include "holdfast.noPrivileges" . | nindent 12 }}
              add: [NET_ADMIN]
          resources: {{- toYaml .Values.birdResources | nindent 12 }}
          volumeMounts:
            - name: configuration
              mountPath: /etc/holdfast
              readOnly: true
        {{- end }}
      volumes:
        - name: configuration
          projected:
            defaultMode: 0440
            sources:
              - configMap:
                  name: {{ $name }}
              {{- include "holdfast.certificateSources" . | nindent 14 }}
              {{- if (.Values.web).tlsSecret }}
              {{- include "holdfast.webCertificateSource" . | nindent 14 }}
              {{- end }}
              {{- with .Values.secrets }}
              - secret:
                  name: {{ . }}
              {{- end }}
        - name: run
          emptyDir:
            medium: Memory
        - name: tun
          hostPath:
            path: /dev/net/tun
            type: CharDevice
        {{- if $isAnycast }}
        - name: bird
          emptyDir:
            medium: Memory
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.class }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
