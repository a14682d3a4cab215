"""Run the repository's playbooks with `ansible-playbook`."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

from support.clients.javatools import cache_dir

ROOT = Path(__file__).parents[3]
PLAYBOOK_SECONDS = 2400
# Set it to `newest` to run playbooks with the newest ansible-core instead of the oldest.
ANSIBLE_VARIABLE = "HEADRACE_TEST_ANSIBLE"
INHERITED = ("HOME", "LANG", "HEADRACE_CACHE", "XDG_CACHE_HOME")


def ansible_playbook() -> Path:
    if os.environ.get(ANSIBLE_VARIABLE) == "newest":
        return cache_dir() / "ansible-newest/bin/ansible-playbook"
    return Path(sys.executable).with_name("ansible-playbook")


@dataclass(frozen=True)
class PlaybookResult:
    """The exit status and output of a playbook run."""

    status: int
    text: str

    @property
    def one_line(self) -> str:
        """The output on one line, because Ansible wraps messages at arbitrary points."""
        return " ".join(self.text.split())

    @property
    def changed(self) -> dict[str, int]:
        """The number of changed tasks per host, from the recap."""
        recap = re.findall(r"^(\S+)\s+: ok=\d+\s+changed=(\d+)", self.text, re.MULTILINE)
        return {host: int(count) for host, count in recap}

    def must_pass(self) -> PlaybookResult:
        assert self.status == 0, self.text[-6000:]
        return self

    def must_fail(self) -> PlaybookResult:
        assert self.status != 0, self.text[-6000:]
        return self


def new_shell(script: str, directory: Path, **variables: str) -> PlaybookResult:
    """Run a script in a shell that has none of the test run's tools or settings."""
    tools = str(Path(sys.executable).parent)
    path = os.pathsep.join(part for part in os.environ["PATH"].split(os.pathsep) if part != tools)
    environment = {name: os.environ[name] for name in INHERITED if name in os.environ}
    process = subprocess.run(
        ["bash", "-ec", script], cwd=directory, env=environment | {"PATH": path, **variables},
        input="", stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False,
    )  # fmt: skip
    return PlaybookResult(process.returncode, process.stdout)


def encrypt(directory: Path, *files: Path) -> str:
    """Encrypt files with ansible-vault, and return the option that decrypts them."""
    (directory / ".vault").write_text("shared by the team\n")
    option = f"--vault-password-file={directory / '.vault'}"
    program = Path(sys.executable).with_name("ansible-vault")
    subprocess.run([program, "encrypt", option, *files], check=True, capture_output=True, input=b"")
    return option


def play(name: str | Path, hosts: Path, *options: str) -> PlaybookResult:
    """Run ansible/NAME, or the playbook at an absolute path, against an inventory."""
    program = ansible_playbook()
    completed = subprocess.run(
        [str(program), "--inventory", str(hosts), Path("ansible", name), *options],
        check=False,
        cwd=ROOT,
        env={
            **os.environ,
            "ANSIBLE_CONFIG": str(ROOT / "ansible/ansible.cfg"),
            "ANSIBLE_NOCOLOR": "1",
        },
        capture_output=True,
        text=True,
        timeout=PLAYBOOK_SECONDS,
    )
    return PlaybookResult(completed.returncode, completed.stdout + completed.stderr)


def play_until(task: str, name: str, hosts: Path, *options: str) -> None:
    """Run a playbook and kill its process group when `task` appears in the output."""
    program = ansible_playbook()
    with subprocess.Popen(
        [str(program), "--inventory", str(hosts), f"ansible/{name}", *options],
        cwd=ROOT,
        env={
            **os.environ,
            "ANSIBLE_CONFIG": str(ROOT / "ansible/ansible.cfg"),
            "ANSIBLE_NOCOLOR": "1",
        },
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
    ) as process:
        assert process.stdout is not None
        output = []
        for line in process.stdout:
            output.append(line)
            if f": {task}]" in line:
                os.killpg(process.pid, signal.SIGKILL)
                return
        raise AssertionError(f"the playbook never reached {task!r}: {''.join(output)[-3000:]}")
