"""A real local Kubernetes cluster whose hosts are network namespaces.

Each host runs its own containerd, kubelet and kube-proxy. Pod traffic is routed between hosts, and
CoreDNS resolves names. Everything listens on a bridge that is removed with the cluster.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import signal
import subprocess
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple, Self

from support.clients.records import eventually

if TYPE_CHECKING:
    from collections.abc import Callable

ROOT = Path(__file__).parents[3]
CHART = ROOT / "packaging" / "chart" / "headrace"
BRIDGE = "hrkube0"


class Network(NamedTuple):
    """An address plan; `{}` is a placeholder for the host number."""

    gateway: str
    host: str
    prefix_length: int
    pods: str
    all_pods: str
    services: str
    api: str
    default_route: str
    forwarding: str

    def url(self) -> str:
        """Return the URL of the API server."""
        return (
            f"https://[{self.gateway}]:6443"
            if ":" in self.gateway
            else f"https://{self.gateway}:6443"
        )


V4 = Network(
    gateway="10.88.77.1",
    host="10.88.77.1{}",
    prefix_length=24,
    pods="10.88.10{}.0/24",
    # Excludes the hosts: kube-proxy ignores externalTrafficPolicy for clients in this range.
    all_pods="10.88.96.0/20",
    services="10.96.0.0/16",
    api="10.96.0.1",
    default_route="0.0.0.0/0",
    forwarding="net/ipv4/ip_forward",
)
V6 = Network(
    gateway="fd00:77::1",
    host="fd00:77::1{}",
    prefix_length=64,
    pods="fd00:88:0:10{}::/64",
    all_pods="fd00:88::/48",
    services="fd00:96::/112",
    api="fd00:96::1",
    default_route="::/0",
    forwarding="net/ipv6/conf/all/forwarding",
)
# The suite can also run on IPv6-only hosts.
NET = V6 if os.environ.get("HEADRACE_KUBE_IPV6") else V4
# Skip duplicate address detection; the network is private.
NODAD = ["nodad"] if NET is V6 else []
TOKEN = "only-for-this-cluster"
# The token of a user who administers only the `default` namespace.
TENANT = "the-namespace-is-mine"
SECONDS = 180
PAUSE = "localhost/pause:1"

CERTIFICATE = f"""[req]
distinguished_name=dn
[dn]
[ext]
subjectAltName=IP:{NET.gateway},IP:{NET.api},DNS:kubernetes.default.svc
"""
COREFILE = """.:53 {{
    bind {gateway}
    errors
    kubernetes cluster.local {{
        kubeconfig {kubeconfig}
    }}
    cache 2
}}
"""
CONTAINERD = """version = 2
root = "{folder}/containerd"
state = "/run/hrkube/{name}"
[grpc]
address = "/run/hrkube/{name}.sock"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{pause}"
restrict_oom_score_adj = true
netns_mounts_under_state_dir = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "/usr/lib/cni"
conf_dir = "{folder}/cni"
"""


def run(*command: str | Path, expected: tuple[int, ...] = (0,), **options: Any) -> str:
    """Run a command, assert its exit status, and return its stdout."""
    completed = subprocess.run(command, check=False, capture_output=True, text=True, **options)
    assert completed.returncode in expected, (
        f"{' '.join(map(str, command))}:\n{completed.stdout}\n{completed.stderr}"
    )
    return completed.stdout


def programs(name: str) -> Path:
    """Install pinned conda-forge packages and return the directory of their binaries."""
    return Path(run(ROOT / "tools" / "conda", name).strip()) / "bin"


def poll(condition: Callable[[], Any], description: str) -> Any:
    """Wait for a condition. Check it rarely, because each kubectl call is expensive."""
    return eventually(condition, description, 2 * SECONDS, interval=2)


def cni_plugins(folder: Path, pods: str) -> list[dict[str, Any]]:
    """Return the CNI configuration of one host."""
    return [
        {
            "type": "bridge",
            "bridge": "cni0",
            "isGateway": True,
            "hairpinMode": True,
            "ipam": {
                "type": "host-local",
                "dataDir": str(folder / "addresses"),
                "ranges": [[{"subnet": pods}]],
                "routes": [{"dst": NET.default_route}],
            },
        },
        {"type": "portmap", "capabilities": {"portMappings": True}},
    ]


def kubelet_settings(folder: Path, address: str) -> dict[str, Any]:
    """Return the configuration of a kubelet that shares its kernel with other kubelets."""
    return {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},
        "containerRuntimeEndpoint": f"unix:///run/hrkube/{folder.name}.sock",
        # In a shared directory, kubelets would garbage-collect each other's logs.
        "podLogsDir": f"{folder}/logs",
        "cgroupDriver": "cgroupfs",
        "cgroupsPerQOS": False,
        "enforceNodeAllocatable": [],
        "failSwapOn": False,
        "failCgroupV1": False,
        "oomScoreAdj": 0,
        "clusterDNS": [NET.gateway],
        "clusterDomain": "cluster.local",
        "resolvConf": "",
        "address": address,
        "healthzPort": 0,
        "evictionHard": {"memory.available": "1Mi"},
        "imageGCHighThresholdPercent": 100,
        "nodeStatusUpdateFrequency": "5s",
        "syncFrequency": "10s",
    }


def proxy_settings(host: str, kubeconfig: Path) -> dict[str, Any]:
    """Return a kube-proxy configuration that leaves the machine's conntrack settings alone."""
    return {
        "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
        "kind": "KubeProxyConfiguration",
        "mode": "iptables",
        "clientConnection": {"kubeconfig": str(kubeconfig)},
        "hostnameOverride": host,
        "clusterCIDR": NET.all_pods,
        "conntrack": {
            "maxPerCore": 0,
            "tcpEstablishedTimeout": "0s",
            "tcpCloseWaitTimeout": "0s",
        },
    }


def kubeconfig_for(ca_file: Path, token: str) -> dict[str, Any]:
    cluster = {"server": NET.url(), "certificate-authority": str(ca_file)}
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "here", "cluster": cluster}],
        "users": [{"name": "admin", "user": {"token": token}}],
        "contexts": [{"name": "here", "context": {"cluster": "here", "user": "admin"}}],
        "current-context": "here",
    }


class KubeCluster:
    """A context manager that runs a cluster with hosts kube-1, kube-2, and so on."""

    def __init__(self, hosts: int = 3) -> None:
        self.bin = programs("kubernetes")
        self.folder = Path(tempfile.mkdtemp(prefix="hrkube-", dir="/var/tmp"))
        self.kubeconfig = self.folder / "kubeconfig"
        self.tenant = self.folder / "tenant"
        self.hosts = [f"kube-{number}" for number in range(1, hosts + 1)]
        # The original IP forwarding setting, restored on exit.
        self._original_forwarding = ""
        self._running: dict[str, subprocess.Popen[bytes]] = {}

    def __enter__(self) -> Self:
        try:
            self._network()
            self._control_plane()
            for host in self.hosts:
                self.start_host(host)
            poll(self._is_ready, "ready hosts")
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for host in self.hosts:
            self.stop_host(host, forever=True)
        for name in reversed(list(self._running)):
            self._stop(name)
        for name in self.hosts:
            subprocess.run(["ip", "netns", "delete", name], check=False, capture_output=True)
            shutil.rmtree(Path("/etc/netns", name), ignore_errors=True)
        subprocess.run(["ip", "link", "delete", BRIDGE], check=False, capture_output=True)
        if self._original_forwarding:
            Path("/proc/sys", NET.forwarding).write_text(self._original_forwarding)
        shutil.rmtree(self.folder, ignore_errors=True)
        shutil.rmtree("/run/hrkube", ignore_errors=True)

    # -- Test API --

    def kubectl(self, *arguments: str, timeout: float = SECONDS, **options: Any) -> str:
        """Run kubectl as the cluster administrator."""
        command = (self.bin / "kubectl", "--kubeconfig", self.kubeconfig, *arguments)
        return run(*command, timeout=timeout, **options)

    def get(self, *arguments: str) -> Any:
        """Return an object, or the items of a list."""
        resource = json.loads(self.kubectl("get", *arguments, "-o", "json"))
        return resource.get("items", resource)

    def apply(self, *objects: dict[str, Any]) -> None:
        """Create or update objects."""
        manifest = {"apiVersion": "v1", "kind": "List", "items": list(objects)}
        self.kubectl("apply", "-f", "-", input=json.dumps(manifest))

    def delete(self, *objects: dict[str, Any]) -> None:
        self.kubectl("delete", *(f"{item['kind']}/{item['metadata']['name']}" for item in objects))

    def disk(self, name: str, size: str = "50Gi") -> None:
        """Create a persistent volume that any host can mount, like a network disk."""
        folder = self.folder / "disks" / name
        folder.mkdir(parents=True)
        # fsGroup does not apply to hostPath volumes.
        folder.chmod(0o777)
        self.apply(
            {
                "apiVersion": "v1",
                "kind": "PersistentVolume",
                "metadata": {"name": name},
                "spec": {
                    "capacity": {"storage": size},
                    "accessModes": ["ReadWriteOnce"],
                    "persistentVolumeReclaimPolicy": "Retain",
                    "storageClassName": "standard",
                    "hostPath": {"path": str(folder)},
                },
            }
        )

    def load_image(self, archive: Path) -> None:
        """Import an image on every host, since there is no registry."""
        for host in self.hosts:
            self._import(host, archive)

    def inside(self, *command: str | Path) -> list[str]:
        """Wrap a command to run on the first host, with the cluster's DNS and routes."""
        return ["ip", "netns", "exec", self.hosts[0], *map(str, command)]

    def kcat(self, bootstrap: str, ca_file: Path, user: str, password: str) -> list[str]:
        """Return a kcat command. It uses PLAIN, because Debian 12's mishandles the SCRAM nonce."""
        return self.inside(
            *("kcat", "-b", bootstrap, "-m", "30", f"-Xssl.ca.location={ca_file}"),
            *("-Xsecurity.protocol=SASL_SSL", "-Xsasl.mechanism=PLAIN"),
            *(f"-Xsasl.username={user}", f"-Xsasl.password={password}"),
        )

    # -- Setup and teardown --

    def _network(self) -> None:
        forwarding = Path("/proc/sys", NET.forwarding)
        self._original_forwarding = forwarding.read_text()
        forwarding.write_text("1")
        run("ip", "link", "add", BRIDGE, "type", "bridge")
        run("ip", "address", "add", f"{NET.gateway}/{NET.prefix_length}", "dev", BRIDGE, *NODAD)
        run("ip", "link", "set", BRIDGE, "up")
        for number, host in enumerate(self.hosts, 1):
            run("ip", "netns", "add", host)
            veth, address = f"hrkube{number}", self._address(number)
            run("ip", "link", "add", veth, "type", "veth", "peer", "eth0", "netns", host)
            run("ip", "link", "set", veth, "master", BRIDGE, "up")
            for arguments in (
                " ".join(["address add", f"{address}/{NET.prefix_length}", "dev eth0", *NODAD]),
                "link set eth0 up",
                "link set lo up",
                f"route add default via {NET.gateway}",
            ):
                run("ip", "-n", host, *arguments.split())
            run("ip", "netns", "exec", host, "sysctl", "-q", "-w", f"{NET.forwarding}=1")
            run("ip", "route", "add", self._pods(number), "via", self._address(number))
            etc_dir = Path("/etc/netns") / host
            etc_dir.mkdir(parents=True, exist_ok=True)
            (etc_dir / "resolv.conf").write_text(f"nameserver {NET.gateway}\n")

    def _address(self, number: int) -> str:
        return NET.host.format(number)

    def _pods(self, number: int) -> str:
        return NET.pods.format(number)

    def _control_plane(self) -> None:
        directory = self.folder
        run("openssl", "genrsa", "-out", directory / "accounts.key", "2048")
        (directory / "names.cnf").write_text(CERTIFICATE)
        run(
            *("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2"),
            *("-subj", "/CN=kubernetes", "-config", directory / "names.cnf", "-extensions", "ext"),
            *("-keyout", directory / "api.key", "-out", directory / "api.crt"),
        )
        users = (f'{TOKEN},admin,admin,"system:masters"', f"{TENANT},tenant,tenant")
        (directory / "tokens.csv").write_text("\n".join(users))
        self.kubeconfig.write_text(json.dumps(kubeconfig_for(directory / "api.crt", TOKEN)))
        self.tenant.write_text(json.dumps(kubeconfig_for(directory / "api.crt", TENANT)))
        url = "http://127.0.0.1:23790"
        self._start(
            *("etcd", f"--data-dir={directory}/etcd", f"--listen-client-urls={url}"),
            *(f"--advertise-client-urls={url}", "--listen-peer-urls=http://127.0.0.1:23800"),
            "--unsafe-no-fsync",
        )
        self._start(
            self.bin / "kube-apiserver",
            *(
                f"--etcd-servers={url}",
                f"--advertise-address={NET.gateway}",
                f"--bind-address={NET.gateway}",
            ),
            *(f"--token-auth-file={directory}/tokens.csv", "--authorization-mode=RBAC"),
            *(
                f"--tls-cert-file={directory}/api.crt",
                f"--tls-private-key-file={directory}/api.key",
            ),
            f"--service-account-key-file={directory}/accounts.key",
            f"--service-account-signing-key-file={directory}/accounts.key",
            f"--service-account-issuer={NET.url()}",
            f"--service-cluster-ip-range={NET.services}",
            "--kubelet-preferred-address-types=InternalIP",
        )
        poll(self._api_is_ready, "the API server")
        self._start(
            self.bin / "kube-controller-manager",
            *(
                f"--kubeconfig={self.kubeconfig}",
                "--leader-elect=false",
                "--bind-address=127.0.0.1",
            ),
            f"--service-account-private-key-file={directory}/accounts.key",
            f"--root-ca-file={directory}/api.crt",
            "--node-monitor-grace-period=20s",
        )
        self._start(
            self.bin / "kube-scheduler",
            *(
                f"--kubeconfig={self.kubeconfig}",
                "--leader-elect=false",
                "--bind-address=127.0.0.1",
            ),
        )
        corefile = directory / "Corefile"
        corefile.write_text(COREFILE.format(gateway=NET.gateway, kubeconfig=self.kubeconfig))
        self._start(self.bin / "coredns", "-conf", corefile)
        self._create_defaults()

    def _create_defaults(self) -> None:
        """Set up the tenant's role, restricted pod security and the default storage class."""
        self.kubectl(*["create", "rolebinding", "owner", "--clusterrole=admin", "--user=tenant"])
        strict = "pod-security.kubernetes.io/enforce=restricted"
        self.kubectl("label", "namespace", "default", strict)
        self.apply(
            {
                "apiVersion": "storage.k8s.io/v1",
                "kind": "StorageClass",
                "metadata": {
                    "name": "standard",
                    "annotations": {"storageclass.kubernetes.io/is-default-class": "true"},
                },
                "provisioner": "kubernetes.io/no-provisioner",
                "allowVolumeExpansion": True,
            }
        )

    def _api_is_ready(self) -> bool:
        with contextlib.suppress(AssertionError):
            return self.kubectl("get", "--raw", "/readyz") == "ok"
        return False

    def start_host(self, host: str) -> None:
        """Start or restart a host's daemons."""
        number = self.hosts.index(host) + 1
        folder = self.folder / host
        (folder / "cni").mkdir(parents=True, exist_ok=True)
        Path("/run/hrkube").mkdir(exist_ok=True)
        network = {
            "cniVersion": "0.4.0",
            "name": "pods",
            "plugins": cni_plugins(folder, self._pods(number)),
        }
        (folder / "cni" / "10-pods.conflist").write_text(json.dumps(network))
        containerd = CONTAINERD.format(folder=folder, name=host, pause=PAUSE)
        (folder / "containerd.toml").write_text(containerd)
        (folder / "kubelet.json").write_text(
            json.dumps(kubelet_settings(folder, self._address(number)))
        )
        (folder / "proxy.json").write_text(json.dumps(proxy_settings(host, self.kubeconfig)))
        # Enter only the network namespace; `ip netns exec` would hide the cgroups.
        script = f"""
            containerd --config {folder}/containerd.toml >{folder}/containerd.log 2>&1 &
            {self.bin}/kube-proxy --config {folder}/proxy.json >{folder}/proxy.log 2>&1 &
            until ctr -a /run/hrkube/{host}.sock version >/dev/null 2>&1; do sleep 0.2; done
            exec {self.bin}/kubelet --config {folder}/kubelet.json --root-dir {folder}/kubelet \\
              --kubeconfig {self.kubeconfig} --hostname-override {host} \\
              --node-ip {self._address(number)} --cert-dir {folder}/pki --housekeeping-interval 60s
        """
        self._start("nsenter", f"--net=/run/netns/{host}", "bash", "-c", script, name=host)
        socket_path = Path(f"/run/hrkube/{host}.sock")
        eventually(socket_path.exists, "containerd", SECONDS)
        self._import(host, self._pause_image())
        zone = f"topology.kubernetes.io/zone=zone-{number}"
        eventually(
            lambda: self._try_kubectl("label", "node", host, zone, "--overwrite"),
            "the node registers",
            SECONDS,
        )

    def stop_host(self, host: str, *, forever: bool = False) -> None:
        """Simulate a host crash by killing its daemons and containers."""
        pids = self._containers(host)
        self._stop(host, signal.SIGKILL)
        process = subprocess.run(
            ["ip", "netns", "pids", host], check=False, capture_output=True, text=True
        )
        for pid in (*pids, *process.stdout.split()):
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)
        if forever:
            mounts = Path("/proc/mounts").read_text().splitlines()
            for line in reversed(mounts):
                if (mount_point := line.split()[1]).startswith(
                    (f"{self.folder}/{host}", "/run/hrkube")
                ):
                    subprocess.run(["umount", "-l", mount_point], check=False, capture_output=True)

    def _containers(self, host: str) -> list[str]:
        """Return the containers' init PIDs, which are outside the host's network namespace."""
        process = subprocess.run(
            ["pgrep", "-f", f"containerd-shim.*{host}.sock"],
            check=False,
            capture_output=True,
            text=True,
        )
        threads = [
            thread
            for shim in process.stdout.split()
            for thread in Path(f"/proc/{shim}/task").glob("*/children")
        ]
        return " ".join(thread.read_text() for thread in threads).split()

    def _try_kubectl(self, *arguments: str) -> bool:
        with contextlib.suppress(AssertionError):
            self.kubectl(*arguments)
            return True
        return False

    def _is_ready(self) -> bool:
        nodes = self.get("nodes")
        ready = [
            c["status"] for n in nodes for c in n["status"]["conditions"] if c["type"] == "Ready"
        ]
        return ready == ["True"] * len(self.hosts)

    def _import(self, host: str, archive: Path) -> None:
        socket_path = f"/run/hrkube/{host}.sock"
        eventually(
            lambda: (
                subprocess.run(
                    ["ctr", "-a", socket_path, "version"], check=False, capture_output=True
                ).returncode
                == 0
            ),
            "containerd",
            SECONDS,
        )
        run("ctr", "-a", socket_path, "-n", "k8s.io", "images", "import", archive)

    def _pause_image(self) -> Path:
        """Build the pause image, which holds a pod's network namespace."""
        archive = self.folder / "pause.tar"
        if not archive.exists():
            source = self.folder / "pause.c"
            source.write_text("#include <unistd.h>\nint main(void) { for (;;) pause(); }\n")
            run("gcc", "-static", "-o", self.folder / "pause", source)
            run("tar", "-C", self.folder, "-cf", self.folder / "pause-root.tar", "pause")
            command = ("podman", "import", "--change", 'ENTRYPOINT ["/pause"]')
            run(*command, self.folder / "pause-root.tar", PAUSE)
            run("podman", "save", "--format", "docker-archive", "-o", archive, PAUSE)
        return archive

    def _start(self, *command: str | Path, name: str | None = None) -> None:
        name = name or Path(command[0]).name
        with (self.folder / f"{name}.log").open("ab") as log:
            self._running[name] = subprocess.Popen(command, stdout=log, stderr=log)
        time.sleep(0.2)
        assert self._running[name].poll() is None, (self.folder / f"{name}.log").read_text()

    def _stop(self, name: str, signum: int = signal.SIGTERM) -> None:
        if (process := self._running.pop(name, None)) is not None:
            process.send_signal(signum)
            try:
                process.wait(20)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()
