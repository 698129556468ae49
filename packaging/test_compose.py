"""Tests `deploy/docker/compose.yaml` without a container engine, for `cargo xtask release --test`.

Usage: test_compose.py DOCKER_COMPOSE IMAGE_ROOT

Compose validates and expands the file. Each service then runs its command from the read-only image, in its own network,
mount and PID namespaces. As with Docker, a name resolves only while its service runs, and a restart can change its address.
"""

import itertools
import json
import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from test import WAIT_S, isolate, run, until

PASSWORD = "a password with #signs"
# Mounts the volume $2 and enters the image $1. The remaining arguments are the command.
ENTER = """set -e
root=$1 volume=$2
shift 2
mount --bind -o ro "$root" "$root"
mount --bind "$volume" "$root/data"
mount -t proc proc "$root/proc"
exec unshare --root "$root" --wd /data --setuid 999 --setgid 999 "$@"
"""


class Project:
    """The running services of the Compose file."""

    def __init__(self, services, root, volumes):
        self.services, self.root, self.volumes = services, root, volumes
        self.processes, self.addresses = {}, {}
        self.numbers = itertools.count(2)
        os.makedirs(f"{root}/proc", exist_ok=True)
        run("ip", "link", "add", "compose", "up", "type", "bridge")
        run("ip", "address", "add", "172.20.0.1/24", "dev", "compose")

    def publish_names(self):
        Path(f"{self.root}/hosts").write_text("".join(f"{address} {name}\n" for name, address in self.addresses.items()))
        os.rename(f"{self.root}/hosts", f"{self.root}/etc/hosts")

    def start(self, name):
        service, number = self.services[name], next(self.numbers)
        space = f"space{number}"
        run("ip", "netns", "add", space)
        run("ip", "link", "add", space, "up", "master", "compose", "type", "veth", "peer", "eth0", "netns", space)
        self.addresses[name] = f"172.20.0.{number}"
        run("ip", "-n", space, "address", "add", f"{self.addresses[name]}/24", "dev", "eth0")
        for device in "lo", "eth0":
            run("ip", "-n", space, "link", "set", device, "up")
        self.publish_names()
        volume = f"{self.volumes}/{service['volumes'][0]['source']}"
        run("install", "--directory", "--mode=1777", volume)
        unshare = ["ip", "netns", "exec", space, "unshare", "--mount", "--pid", "--fork"]
        command = [*unshare, "sh", "-c", ENTER, "sh", self.root, volume, *service["entrypoint"], *service["command"]]
        with open(f"{self.volumes}/{name}.log", "a") as log:
            self.processes[name] = subprocess.Popen(command, stdout=log, stderr=log), space

    def stop(self, names, how):
        """Sends the signal `how` to the services, and removes their networks when they have exited."""
        for name in names:
            pid = self.processes[name][0].pid
            os.kill(int(Path(f"/proc/{pid}/task/{pid}/children").read_text()), how)
        for name in names:
            process, space = self.processes.pop(name)
            assert process.wait(WAIT_S) == 0 or how == signal.SIGKILL, name
            run("ip", "link", "delete", space)
            del self.addresses[name]
            self.publish_names()

    def execute(self, name, *command):
        """Runs a command as `docker compose exec` does."""
        environment = [f"{key}={value}" for key, value in self.services[name]["environment"].items()]
        return run("env", *environment, "ip", "netns", "exec", self.processes[name][1], "chroot", self.root, *command)

    def cli(self, name, *args):
        return self.execute(name, "redoubt", "cli", "-e", *args)

    def primary(self):
        """Returns the primary, if all running services agree on it and it accepts writes and has its replicas."""
        query = "-p", "26379", "sentinel", "get-master-addr-by-name", "mymaster"
        names = {self.cli(name, *query).split()[0] for name in self.processes}
        if len(names) != 1 or (primary := names.pop()) not in self.processes:
            return None
        self.cli(primary, "set", "probe", "1")
        for name in self.processes:
            self.execute(name, *self.services[name]["healthcheck"]["test"][1:])
            if not self.cli(name, "-p", "26379", "sentinel", "ckquorum", "mymaster").startswith(f"OK {len(self.processes)}"):
                return None
        return self.cli(primary, "info", "replication").count("state=online") == len(self.processes) - 1 and primary

    def expect(self, value):
        for name in self.processes:
            until(f"the value on {name}", lambda name=name: self.cli(name, "get", "key") == value)


def test(project):
    names = list(project.services)
    for name in reversed(names):
        project.start(name)
    primary = until("the group", project.primary)
    until("a healthy group", lambda: project.execute(primary, "redoubt", "doctor", f"{primary}:6379"))
    # Twice, so that a service that was configured as a replica restarts as a former primary.
    for value in "first", "second":
        project.cli(primary, "set", "key", value)
        project.expect(value)
        killed = primary
        project.stop([killed], signal.SIGKILL)
        primary = until("a new primary", project.primary)
        project.expect(value)
        project.cli(primary, "set", "key", "newer")
        project.start(killed)
        assert until("the restarted server", project.primary) == primary
        project.expect("newer")
    for how in signal.SIGTERM, signal.SIGKILL:
        project.cli(primary, "set", "key", how.name)
        project.expect(how.name)
        project.stop(names, how)
        for name in names:
            project.start(name)
        primary = until(f"the group after {how.name}", project.primary)
        project.expect(how.name)


def main(compose, root):
    isolate()
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    file = Path(__file__).parent.parent / "deploy/docker/compose.yaml"
    config = json.loads(run("env", f"REDOUBT_PASSWORD={PASSWORD}", compose, "--file", file, "config", "--format", "json"))
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as volumes:
        try:
            test(Project(config["services"], root, volumes))
        except Exception:
            subprocess.run(["tail", "--lines=40", *sorted(Path(volumes).glob("*.log"))], check=False)
            raise
    print("ok      compose")


main(*sys.argv[1:])
