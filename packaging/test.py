"""Tests the output of `cargo xtask package`. Run `cargo xtask package --test` as root on a Debian-based system.

The binary runs in an otherwise empty root directory. The archive and the packages are installed in a temporary overlay
of the host's root, where a group must survive `kill -9` of its primary. The packages are also run as their units
specify, upgraded, removed and purged. All tests run in a private network namespace.
"""

import argparse
import contextlib
import os
import pwd
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from glob import glob
from http.client import HTTPConnection
from pathlib import Path

WAIT_S = 30
# The mount point of the overlay, in a private mount namespace.
OVERLAY = "/mnt"
# A mock for systemd, which does not run in the overlay. It records which units are enabled and running.
SYSTEMCTL = """#!/bin/sh
cd /run/systemd/system
call=$1
shift
case "$call $1" in
    "enable --now") touch enabled-$2 running-$2 ;;
    "is-active --quiet") test -e running-$2 ;;
    "is-enabled --quiet") test -e enabled-$2 ;;
    restart*) touch running-$1 ;;
    stop*) for unit; do rm -f running-$unit; done ;;
    daemon-reload*) ;;
    *) exit 1 ;;
esac
"""


def run(*args):
    """Runs a command and returns its output. Raises an error if it fails."""
    return subprocess.run(args, check=True, capture_output=True, text=True).stdout.strip()


def until(what, check):
    """Polls `check` until it returns a true value."""
    end = time.monotonic() + WAIT_S
    while time.monotonic() < end:
        with contextlib.suppress(subprocess.CalledProcessError):
            if found := check():
                return found
        time.sleep(0.05)
    raise AssertionError(f"timed out after {WAIT_S} s waiting for {what}")


@contextlib.contextmanager
def running(args, **options):
    """Runs a process, then sends it SIGTERM and requires exit status 0."""
    process = subprocess.Popen(args, **options)
    try:
        yield process
    finally:
        process.send_signal(signal.SIGTERM)
        code = process.wait(WAIT_S)
    assert code == 0, f"{args} exited with {code}"


def info(program, port):
    """Returns the fields of INFO."""
    lines = run(program, "cli", "-p", str(port), "info").splitlines()
    return dict(line.split(":", 1) for line in lines if ":" in line)


def empty_root(program):
    """Checks that `up` starts a group in a root directory that contains only the binary."""
    with tempfile.TemporaryDirectory() as root:
        shutil.copy(program, root)
        with running(["chroot", root, "/redoubt", "up"], stdout=subprocess.DEVNULL):
            until("two replicas", lambda: run(program, "cli", "wait", "2", "100") == "2")
            run(program, "cli", "-e", "set", "key", "value")


def failover(program):
    """Checks that the group of `up` retains its data and accepts writes after `kill -9` of its primary."""

    def sentinel(*args):
        return run(program, "cli", "-e", "-p", "26380", "sentinel", *args, "mymaster")

    def replaced():
        port = sentinel("get-master-addr-by-name").split()[-1]
        return port != "6379" and run(program, "cli", "-e", "-p", port, "set", "after", "2") and port

    with tempfile.TemporaryDirectory() as cwd, running([program, "up"], cwd=cwd, stdout=subprocess.DEVNULL) as up:
        until("two replicas", lambda: run(program, "cli", "wait", "2", "100") == "2")
        until("three sentinels", lambda: sentinel("ckquorum").startswith("OK 3"))
        run(program, "cli", "-e", "set", "before", "1")
        os.kill(int(info(program, 6379)["process_id"]), signal.SIGKILL)
        port = until("a new primary", replaced)
        assert run(program, "cli", "-p", port, "get", "before") == "1"
        until("the former primary", lambda: run(program, "cli", "get", "after") == "2")
        assert up.poll() is None


def versions(program, version, commit):
    """Checks that every command, INFO and the metrics report the version and the commit."""
    full, commit = (f"{version}+{commit[:8]}", commit[:8]) if commit else (version, "00000000")
    assert run(program, "--version") == f"redoubt {full}"
    tools = "up cli benchmark check-rdb check-aof drill doctor plan region migrate backup exporter"
    for name in tools.split():
        assert run(program, name, "--version").split()[-1] == full, name
    for name in "server", "sentinel":
        assert {f"sha={commit}:0", f"build=redoubt-{version}"} <= set(run(program, name, "--version").split())
    settings = ["--sentinel-port", "26379", "--metrics-port", "9121", "--save", ""]
    with tempfile.TemporaryDirectory() as cwd, running([program, "server", *settings], cwd=cwd, stdout=subprocess.DEVNULL):
        for port in 6379, 26379:
            fields = until("INFO", lambda port=port: info(program, port))
            assert (fields["redoubt_version"], fields["redis_git_sha1"]) == (version, commit), port
        with contextlib.closing(HTTPConnection("127.0.0.1", 9121)) as http:
            http.request("GET", "/metrics")
            page = http.getresponse().read().decode()
        assert f'redis_build_info{{commit="{commit}",redoubt_version="{version}"}} 1' in page


def archive(directory):
    """Installs the archive as the manual describes, and tests a failover. Runs in the overlay."""
    unpack = ["tar", "-xzf", *glob(f"{directory}/*.tar.gz"), "-C", "/", "--strip-components=1"]
    configuration = Path("/etc/redoubt/redoubt.conf")
    for is_upgrade in False, True:
        run(*unpack, "--no-overwrite-dir", "--exclude=etc")
        run(*unpack, "--skip-old-files")
        assert (configuration.read_text() == "# edited\n") == is_upgrade
        configuration.write_text("# edited\n")
    notices = Path("/usr/share/doc/redoubt/copyright").read_text()
    assert "Jason Evans" in notices and "\nrustls v" in notices, "the notices lack jemalloc or a crate"
    failover("/usr/bin/redoubt")


@contextlib.contextmanager
def unit(name):
    """Starts a unit as systemd would, and waits for its readiness notification."""
    lines = Path(f"/usr/lib/systemd/system/{name}.service").read_text().splitlines()
    settings = dict(line.split("=", 1) for line in lines if "=" in line and line[0] != "#")
    user = pwd.getpwnam(settings["User"])
    state = f"/var/lib/{settings['StateDirectory']}"
    os.makedirs(state, exist_ok=True)
    os.chown(state, user.pw_uid, user.pw_gid)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notices:
        notices.bind("\0notices")
        notices.settimeout(WAIT_S)
        options = {
            "user": user.pw_uid,
            "group": user.pw_gid,
            "extra_groups": [],
            "umask": int(settings["UMask"], 8),
            "cwd": settings["WorkingDirectory"],
            "env": {"NOTIFY_SOCKET": "@notices"},
            "stdout": subprocess.DEVNULL,
        }
        with running(shlex.split(settings["ExecStart"]), **options):
            while "READY=1" not in notices.recv(4096).decode().splitlines():
                pass
            yield


def services():
    """Returns the running units, as recorded by the systemd mock."""
    return [name.removeprefix("running-") for name in glob("running-*", root_dir="/run/systemd/system")]


def mock_systemd() -> None:
    os.makedirs("/run/systemd/system", exist_ok=True)
    with open("/usr/local/sbin/systemctl", "w") as mock:
        mock.write(SYSTEMCTL)
    os.chmod("/usr/local/sbin/systemctl", 0o755)


def packages(directory):
    """Tests the package life cycle from installation to purge. Runs in the overlay."""
    package, = glob(f"{directory}/redoubt_*.deb")
    mock_systemd()
    shutil.rmtree("/etc/redis", ignore_errors=True)
    run("dpkg", "--install", package)
    assert services() == ["redoubt-server.service"]
    assert run("dpkg", "--verify", "redoubt") == ""
    failover("/usr/bin/redoubt")
    with unit("redoubt-server"):
        run("redoubt", "cli", "-e", "set", "key", "value")
        run("redoubt", "cli", "-e", "config", "set", "maxmemory", "64mb")
        run("redoubt", "cli", "-e", "config", "rewrite")
    with unit("redoubt-sentinel"):
        assert run("redoubt", "cli", "-p", "26379", "ping") == "PONG"
    with unit("redoubt-group"):
        until("two replicas", lambda: run("redoubt", "cli", "wait", "2", "100") == "2")

    run("dpkg-deb", "--raw-extract", package, "/tmp/newer")
    run("sed", "-i", "s/^Version:.*/&.1/", "/tmp/newer/DEBIAN/control")
    run("dpkg-deb", "--root-owner-group", "--build", "/tmp/newer", "/tmp/newer.deb")
    run("dpkg", "--install", "--force-confold", "/tmp/newer.deb")
    assert services() == ["redoubt-server.service"]
    with unit("redoubt-server"):
        assert run("redoubt", "cli", "get", "key") == "value"
        assert run("redoubt", "cli", "config", "get", "maxmemory").endswith("67108864")

    run("dpkg", "--remove", "redoubt")
    assert os.path.exists("/var/lib/redoubt/dump.rdb") and os.path.exists("/etc/redoubt/redoubt.conf")
    assert services() == []
    run("dpkg", "--install", "/tmp/newer.deb")
    assert services() == ["redoubt-server.service"]
    open("/etc/redoubt/unrelated-file", "w").close()
    run("dpkg", "--purge", "redoubt")
    assert glob("/var/lib/redoubt*") + os.listdir("/etc/redoubt") == ["unrelated-file"]


def names(directory):
    """Tests the Redis command names, on a host that has had Redis. Runs in the overlay."""
    mock_systemd()
    os.makedirs("/etc/redis", exist_ok=True)
    Path("/etc/redis/redis.conf").touch()
    run("dpkg", "--install", *glob(f"{directory}/redoubt*.deb"))
    assert services() == [], "an empty server has taken the place of Redis"
    assert "redis-server (= 6:" in run("dpkg-query", "-W", "-f", "${Provides}", "redoubt-redis-compat")
    assert run("redis-cli", "--version").startswith("redoubt")
    assert "redoubt" in run("redis-server", "--version")
    for name in "redoubt", "redis-cli":
        run("bash", "-c", f". /usr/share/bash-completion/completions/{name} && complete -p {name}")


def in_overlay(directory, test):
    """Runs a test of this file in an overlay of the host's root."""
    run("mount", "-t", "tmpfs", "tmpfs", OVERLAY)
    root = f"{OVERLAY}/root"
    for part in f"{OVERLAY}/upper", f"{OVERLAY}/work", root:
        os.mkdir(part)
    layers = f"lowerdir=/,upperdir={OVERLAY}/upper,workdir={OVERLAY}/work"
    run("mount", "-t", "overlay", "overlay", "-o", layers, root)
    run("mount", "-t", "proc", "proc", f"{root}/proc")
    run("mount", "--rbind", "/dev", f"{root}/dev")
    run("cp", "-r", directory, f"{root}/tmp/packages")
    run("cp", __file__, f"{root}/tmp/packages")
    inside = f"/tmp/packages/{os.path.basename(__file__)}"
    subprocess.run(["chroot", root, sys.executable, inside, "overlay", test, "/tmp/packages"], check=True)
    run("umount", "--recursive", OVERLAY)


def release(options, directory):
    """Tests the archive and the packages in `directory`."""
    with tempfile.TemporaryDirectory() as unpacked:
        run("tar", "-xzf", *glob(f"{directory}/*.tar.gz"), "-C", unpacked, "--strip-components=1")
        program = f"{unpacked}/usr/bin/redoubt"
        symbols = run("nm", "--demangle", program)
        assert "engine::" in symbols, "the binary has no function names for profilers"
        assert "__memcpy_fwd" not in symbols, "the binary has the string functions of musl"
        versions(program, run("dpkg-deb", "--field", *glob(f"{directory}/redoubt_*.deb"), "Version"), options.commit)
        print("ok      version and commit", flush=True)
        if options.allow_dynamic and "INTERP" in run("readelf", "--program-headers", program):
            print("skipped a group in an empty root directory: the binary is not static", flush=True)
        else:
            empty_root(program)
            print("ok      a group in an empty root directory", flush=True)
    for test in "archive", "packages", "names":
        in_overlay(directory, test)
        print(f"ok      {test}", flush=True)


def isolate():
    """Restarts the script in private namespaces, whose processes and mounts end with it."""
    if os.getpid() != 1:
        unshare = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
        os.execvp(unshare[0], [*unshare, sys.executable, "-B", *sys.argv])
    run("ip", "link", "set", "lo", "up")


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("mode", choices=["release", "binary", "overlay"])
    parser.add_argument("--allow-dynamic", action="store_true", help="skip the tests that need a static binary")
    parser.add_argument("--commit", help="the commit ID that the binary must report")
    parser.add_argument("operands", nargs="+", help="the packages, the binary, or a test and the directory of the packages")
    options = parser.parse_intermixed_args()
    if options.mode == "overlay":
        test, directory = options.operands
        return globals()[test](directory)
    isolate()
    with tempfile.TemporaryDirectory() as directory:
        copies = [shutil.copy(file, directory) for file in options.operands]
        if options.mode == "release":
            return release(options, directory)
        failover(*copies)
        print("ok      failover")


if __name__ == "__main__":
    main()
