# Runs in an emulated machine with Debian 12's kernel: Holdfast between that kernel's l2tp_eth and its VLAN interfaces.
set -e
for role in peer lan; do ip netns add $role; ip -n $role link set lo up; done
ip link set lo up
ip link add wan type veth peer name wan netns peer
ip link add trunk type veth peer name trunk netns lan
ip link add port type veth peer name port netns lan
ip addr add 192.0.2.2/24 dev wan
ip -n peer addr add 192.0.2.1/24 dev wan
for name in wan trunk port; do ip link set $name up; done
ip -n peer link set wan up
ip -n lan link set trunk up
ip -n lan link add link trunk name trunk.7 type vlan id 7
ip -n lan addr add 10.9.1.2/24 dev trunk.7
ip -n lan addr add 10.9.2.2/24 dev port
for name in trunk.7 port; do ip -n lan link set $name up; done

ip -n peer l2tp add tunnel tunnel_id 1 peer_tunnel_id 1 encap udp local 192.0.2.1 remote 192.0.2.2 udp_sport 1701 udp_dport 1701
ip -n peer l2tp add tunnel tunnel_id 2 peer_tunnel_id 2 encap ip local 192.0.2.1 remote 192.0.2.2
for wire in 1 2; do
    ip -n peer l2tp add session name pw$wire tunnel_id $wire session_id $wire peer_session_id 1$wire seq both cookie 01020304
    ip -n peer addr add 10.9.$wire.1/24 dev pw$wire
    ip -n peer link set pw$wire up mtu 1500
done

busybox cat >/tmp/holdfast.toml <<END
[node]
listen = ["192.0.2.2:1701"]
data_dir = "/tmp/data"
shards = 2
[tun]
enabled = "never"
[api]
socket = "/tmp/holdfast.sock"
[[pseudowire]]
name = "udp"
trunk = "trunk"
vlan = 7
signalling = "static"
peer = "192.0.2.1"
send_session_id = 1
receive_session_id = 11
receive_cookie = "01020304"
sequencing = true
[[pseudowire]]
name = "ip"
trunk = "port"
signalling = "static"
transport = "ip"
peer = "192.0.2.1"
send_session_id = 2
receive_session_id = 12
receive_cookie = "01020304"
sequencing = true
END
busybox chmod 600 /tmp/holdfast.toml
busybox dd if=/dev/urandom of=/tmp/sent bs=1000 count=500

# transfer FROM TO ADDRESS
transfer() {
    ip netns exec $2 busybox timeout 120 busybox nc -l -p 9 -e /bin/sh -c 'busybox cat >/tmp/received' &
    until ip netns exec $1 busybox timeout 120 busybox nc $3 9 </tmp/sent; do busybox kill -0 $!; done
    wait $!
    busybox cmp /tmp/sent /tmp/received
}

expect_both_carry() {
    for wire in 1 2; do
        tries=0
        until ip netns exec peer busybox ping -c 1 -W 1 -s 1472 10.9.$wire.2 >/dev/null; do
            [ $((tries += 1)) -lt 90 ]
        done
        transfer peer lan 10.9.$wire.2
        transfer lan peer 10.9.$wire.1
    done
    holdfast pseudowires --socket /tmp/holdfast.sock
}

# Linux drops frames permanently if their sequence numbers go backwards, so each start and each new session must
# jump forward.
for start in 1 2 3; do
    holdfast run --config /tmp/holdfast.toml &
    daemon=$!
    expect_both_carry
    if [ $start = 2 ]; then
        holdfast disconnect --user pseudowire:udp --socket /tmp/holdfast.sock
        expect_both_carry
    fi
    busybox kill -9 $daemon
    wait $daemon || true
done
echo "all pseudowires work"
