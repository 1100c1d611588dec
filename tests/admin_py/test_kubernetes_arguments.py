"""`replicamq kubernetes` rejects bad input before it contacts any server. tests/kubernetes_py runs the commands."""

import subprocess

import pytest

from cluster_handle import binary


@pytest.mark.parametrize(
    ("arguments", "code", "message"),
    [
        ("wait mq", 1, "run this command in a pod"),
        ("wait ../pods", 2, "a Kubernetes name"),
        ("secrets --random token", 2, "the Secret's name"),
        ("secrets --random auth/a/b", 2, "a key consists of"),
        ("secrets --literal auth/user", 2, "=VALUE is missing"),
        ("secrets --tls-secret tls --host mq", 2, "--ca-secret"),
        ("secrets --tls-secret tls --ca-secret ca --host mq:8161", 2, "a DNS name"),
        ("rollout --brokers mq --admin mq:8161", 2, "write {pod}"),
        ("rollout --brokers mq --admin ftp://{pod}:8161", 2, "unsupported scheme"),
    ],
)
def test_bad_input_is_explained(arguments, code, message):
    command = [binary(), "kubernetes", *arguments.split()]
    done = subprocess.run(command, env={}, capture_output=True, text=True, timeout=30)
    assert done.returncode == code
    assert message in done.stderr
