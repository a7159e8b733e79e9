#!/usr/bin/env python3
"""Records the data directory of a node that has every kind of session: record.py PROGRAM ARCHIVE

Run it as root. It works in a network namespace of its own, where a second node plays the LACs and the remote sites.
The archive has the same table twice: as a Raft log in log/, and as a snapshot in snapshot/.
"""
import ctypes, hashlib, hmac, json, os, pathlib, re, select, shutil, signal, socket, struct, subprocess, sys, tempfile, threading, time

PROGRAM, ARCHIVE = map(os.path.abspath, sys.argv[1:3])
NODE, FAR, SECRET = "127.0.0.1", "127.0.0.8", "only for this recording"
CLONE_NEWNET = 0x40000000
DATA, SCCCN, ICRQ, ICCN = None, 3, 10, 12
# RFC 5515: the circuit ID, the actual rates upstream and downstream, and the encapsulation.
LINE = {1: b"dslam 1/1/3", 129: struct.pack("!Q", 2_000_000), 130: struct.pack("!Q", 16_000_000), 144: b"\1\2\0"}
# WISPr-Session-Terminate-Time.
EXPIRY = struct.pack("!IBB", 14122, 9, 22) + b"2100-01-01T00:00:00Z"
# Mikrotik-Recv-Limit, Mikrotik-Xmit-Limit and Mikrotik-Total-Limit-Gigawords.
QUOTA = struct.pack("!I" + 3 * "BBI", 14988, 1, 6, 1_000_000, 2, 6, 2_000_000, 18, 6, 5)
# Framed-IP-Address with a Framed-IP-Netmask or a Framed-Route.
REPLIES = {"netmask": {8: bytes([198, 51, 100, 10]), 9: bytes([255, 255, 255, 0]), 26: EXPIRY},
           "framed-route": {8: bytes([198, 51, 100, 33]), 22: b"198.51.100.32/27", 26: QUOTA}}
# Cisco-AVPairs.
ORDER = [b"li-action=1", b"intercept-id=7", b"md-ip-addr=192.0.2.99", b"md-port=5000"]


def section(header, /, **keys):
    return header + "\n" + "".join(f"{key} = {json.dumps(value)}\n" for key, value in keys.items())


def site(name, endpoint, user=None, **keys):
    return section("[[site]]", name=name, endpoints=[endpoint], secret=SECRET, user=user or name, password="pw", **keys)


def user(name, **keys):
    return section("[[user]]", name=name, password="pw", **keys)


def wire(name, vlan, trunk="trunk", **keys):
    return section("[[pseudowire]]", name=name, trunk=trunk, vlan=vlan, **keys)


def common(name, addresses, pool):
    return [
        section("[node]", name=name, data_dir=os.path.abspath(name), listen=[f"{it}:1701" for it in addresses], shards=1),
        section("[api]", socket=os.path.abspath(f"{name}.sock")),
        section("[tun]", enabled="never"),
        section("[login]", netmask_routes="all"),
        section("[ppp]", dns=["192.0.2.53"], dns6=["2001:db8::53"]),
        section("[[pool]]", name="default", prefixes=[f"100.{pool}.0.0/24"], link_prefixes=[f"2001:db8:{pool}::/56"],
                delegated_prefixes=[f"2001:db8:1{pool}::/48"], delegated_length=56),
        section("[[lac]]", name="protected", addresses=["127.0.0.13/32"], secret=SECRET, ipsec="routed"),
        section("[[lac]]", name="without-mppe", addresses=["127.0.0.20/30"], secret=SECRET),
        section("[[lac]]", name="any", host_name="*", secret=SECRET, versions=[2, 3], mppe="optional"),
        section("[ipsec]", interfaces=["lo"]),
    ]


def recorded_node():
    return common("node", [NODE, "[2001:db8::1]"], 64) + [
        section("[[filter]]", name="no-mail", rules=["deny in tcp from any to any 25"]),
        section("[[policy]]", name="fibre", rate_up="40M", rate_down="100M", session_timeout="24h", filters=["no-mail"]),
        section("[[policy]]", name="dsl", rate_up="40M", rate_down="100M", line_percent_up=80, line_percent_down=90,
                line_type="atm", line_overhead=10),
        section("[[policy]]", name="bond", rate_down="20M", multi_line="bond-flows"),
        section("[[policy]]", name="backup", multi_line="backup", metric=10),
        section("[[forward]]", name="shops", realms=["shop.example"], endpoints=["127.0.0.7"], secret=SECRET),
        # The server never answers accounting, so its records stay in the table.
        section("[[radius]]", address=NODE, auth_port=1812, acct_port=9, secret=SECRET, intercept=True),
        section("[[mediation]]", name="md", address="192.0.2.99:5000", header="cisco"),
        section("[aaa]", local="first"),
        user("dual-stack", policy="fibre", routes=["203.0.113.0/28 1"]),
        user("line-rate", policy="dsl"),
        user("mppe", mppe="required"),
        section("[[vrf]]", name="red", id=7, gateway="10.0.0.1"),
        user("vrf", vrf="red", address="203.0.113.77", routes=["0.0.0.0/0"], route_tag=5),
        *(user(name, policy=name, address="203.0.113.77", line_group="acme") for name in ["bond", "backup"]),
        *map(user, ["ipv4", "ipv6", "v3", "outgoing", "ipsec-routed", "ending"]),
        site("site-other-port", "127.0.0.10", user="site"),
        site("site-mppe", FAR, user="mppe", mppe="required"),
        site("site-v3-ip", FAR, user="site", versions=[3], transport="ip", cookie=4),
        site("site-outgoing", FAR, user="site", call_number="456"),
        wire("dialled", 100, signalling="dial", lac="any", peer=FAR, cookie=8, mode="vlan"),
        wire("answered", 101, lac="any", accounting="default"),
        wire("static", 102, signalling="static", peer="127.0.0.9", send_session_id=2, receive_session_id=1, sequencing=True,
             send_cookie="01020304", receive_cookie="1112131415161718", previous_receive_cookie="2122232425262728"),
        wire("keyed", 103, signalling="keyed", source="2001:db8::1", peer="2001:db8::9", send_cookie="3132333435363738",
             receive_cookie="4142434445464748"),
    ]


def far_node():
    return common("far", [FAR], 65) + [
        user("site"), user("switched@shop.example"), user("mppe", mppe="required"),
        site("dual-stack", NODE, prefix=True),
        site("ipv4", NODE, ipv6=False),
        site("ipv6", NODE, ipv4=False),
        site("mppe", NODE, mppe="required"),
        site("v3", NODE, versions=[3], cookie=8, digest="sha1", sequencing=True),
        site("outgoing", NODE, call_number="123"),
        site("switched", NODE, user="switched@shop.example"),
        site("line-rate", "127.0.0.11"),
        site("bond", "127.0.0.22"),
        site("backup", "127.0.0.23"),
        site("vrf", "127.0.0.24"),
        site("ending", "127.0.0.12"),
        site("ipsec-routed", "127.0.0.13"),
        *(site(name, f"127.0.0.{last}", ipv6=False) for last, name in enumerate(REPLIES, 20)),
        wire("dialled", 100, "switch", lac="any", mode="vlan"),
        wire("answered", 101, "switch", signalling="dial", lac="any", peer=NODE),
    ]


def kind(datagram):
    return int.from_bytes(datagram[18:20], "big") if datagram[0] & 0x80 else DATA


def with_line(datagram):
    if kind(datagram) != ICRQ:
        return datagram
    datagram += b"".join(struct.pack("!HHH", 6 + len(value), 3561, number) + value for number, value in LINE.items())
    return datagram[:2] + struct.pack("!H", len(datagram)) + datagram[4:]


def relay(address, target, change=lambda datagram: datagram, answer_port=1701):
    """Passes one caller's datagrams to the target, after `change` has altered or dropped them."""
    sockets = {port: socket.socket(type=socket.SOCK_DGRAM) for port in (1701, answer_port, 1800)}
    for port, one in sockets.items():
        one.bind((address, port))

    def run():
        while True:
            for ready in select.select(sockets.values(), [], [])[0]:
                datagram, source = ready.recvfrom(2000)
                if ready is sockets[1800]:
                    sockets[answer_port].sendto(datagram, caller)
                elif datagram := change(datagram):
                    caller = source
                    sockets[1800].sendto(datagram, (target, 1701))

    threading.Thread(target=run, daemon=True).start()


def serve_radius():
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.bind((NODE, 1812))
    while True:
        request, client = server.recvfrom(4096)
        reply = next((reply for name, reply in REPLIES.items() if name.encode() in request), {})
        order = [(26, struct.pack("!IBB", 9, 1, 2 + len(pair)) + pair) for pair in ORDER if b"netmask" in request]
        body = b"".join(bytes([number, 2 + len(value)]) + value for number, value in [*reply.items(), *order, (80, bytes(16))])
        head = struct.pack("!BBH", 2, request[1], 20 + len(body))
        body = body[:-16] + hmac.digest(SECRET.encode(), head + request[4:20] + body, "md5")
        server.sendto(head + hashlib.md5(head + request[4:20] + body + SECRET.encode()).digest() + body, client)


def start(*arguments, **environment):
    children.append(subprocess.Popen([PROGRAM, *arguments], env=os.environ | environment))
    return children[-1]


def start_node(name, sections):
    pathlib.Path(f"{name}.toml").write_text("".join(sections))
    return start("run", "--config", f"{name}.toml")


def ask(request, **fields):
    """Queries the control socket directly, which is faster than the command line."""
    with socket.socket(socket.AF_UNIX) as control:
        control.connect("node.sock")
        control.sendall(json.dumps({"version": 1, "request": request} | fields).encode() + b"\n")
        return control.makefile().readline()


def applied():
    return re.search(r'"applied_index":(\d+)', ask("status", counters=False))[1]


def listed(what):
    return json.loads(subprocess.run([PROGRAM, what, "--json", "--config", "node.toml"], capture_output=True).stdout or "[]")


def online():
    return sum(session["state"] in ("open", "forwarded") for session in listed("sessions"))


def until(what, happens):
    deadline = time.monotonic() + 60
    while not happens():
        if time.monotonic() > deadline:
            sys.exit(f"timeout: {what}: {[(it['user'], it['state']) for it in listed('sessions')]}")
        time.sleep(0.05)


def copy(node, name):
    node.send_signal(signal.SIGSTOP)
    os.waitpid(node.pid, os.WUNTRACED)
    shutil.copytree("node", name, ignore=shutil.ignore_patterns("spare*"))
    node.send_signal(signal.SIGCONT)


def record():
    muted, silent = threading.Event(), threading.Event()
    threading.Thread(target=serve_radius, daemon=True).start()
    relay("127.0.0.7", FAR)
    relay("127.0.0.10", FAR, answer_port=1702)
    relay("127.0.0.11", NODE, with_line)
    relay("127.0.0.12", NODE, lambda datagram: not muted.is_set() and datagram)
    relay("127.0.0.13", NODE)
    relay("127.0.0.20", NODE)
    relay("127.0.0.21", NODE)
    relay("127.0.0.22", NODE)
    relay("127.0.0.24", NODE)
    relay("127.0.0.23", NODE, lambda datagram: not (silent.is_set() and kind(datagram) is DATA) and datagram)
    start_node("far", far_node())
    node = start_node("node", recorded_node())
    until("all sessions are online", lambda: online() == 23)
    for words in ["intercept add 8 --device md --user ipv4 --until 2100-01-01", "intercept add 9 --device md --line 030", "intercept end 9",
                  "blackhole 100.64.0.200 --for 1h"]:
        subprocess.run([PROGRAM, *words.split(), "--config", "node.toml"], check=True)
    time.sleep(3)
    silent.set()
    until("a line is silent", lambda: b'"role": "silent"' in subprocess.run([PROGRAM, "why", "backup", "--json", "--config", "node.toml"], capture_output=True).stdout)
    # A half-open tunnel, a call without its ICCN, and a call without PPP.
    for last, lost in enumerate([SCCCN, ICCN, DATA], 14):
        relay(f"127.0.0.{last}", NODE, lambda datagram, lost=lost: kind(datagram) != lost and datagram)
        start("call", f"127.0.0.{last}", "--user", "ipv4", HOLDFAST_CALL_PASSWORD="pw", HOLDFAST_CALL_SECRET=SECRET)
    until("the unfinished calls have rows", lambda: len(listed("sessions")) == 25)
    muted.set()
    start("disconnect", "--user", "ending", "--config", "node.toml")
    until("a session is ending", lambda: online() == 22)
    # Both copies must be made between two ticks of the table.
    before = applied()
    until("the table ticks", lambda: applied() != before)
    copy(node, "log")
    ask("forget", user="unknown")
    until("a snapshot is written", lambda: any(pathlib.Path("node").glob("snapshot-*[0-9]")))
    copy(node, "snapshot")
    subprocess.run(["tar", "-Sczf", ARCHIVE, "log", "snapshot"], check=True)


if ctypes.CDLL(None).unshare(CLONE_NEWNET) != 0:
    sys.exit("cannot create a network namespace; run this as root")
subprocess.run(["ip", "-batch", "-"], check=True, text=True, input="""link set lo up
    address add 2001:db8::1 dev lo nodad
    link add trunk type veth peer name switch
    link set trunk up
    link set switch up\n""")
os.umask(0o077)
children = []
with tempfile.TemporaryDirectory() as directory:
    os.chdir(directory)
    try:
        record()
    finally:
        for child in children:
            child.kill()
            child.wait()
