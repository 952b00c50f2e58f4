"""A full store can be emptied on real file systems.

KLOG_SEED sets the first seed, and KLOG_SEEDS the number of seeds for each case.
"""

import os
import subprocess
import sys

import full_store
import pytest

# Each file system meets each bound and each role.
CASES = [
    ("tmpfs", "limit", "owner"),
    ("tmpfs", "disk", "client"),
    ("tmpfs", "neighbour", "survivor"),
    ("ext4", "limit", "client"),
    ("ext4", "disk", "survivor"),
    ("ext4", "neighbour", "owner"),
    ("xfs", "limit", "survivor"),
    ("xfs", "disk", "owner"),
    ("xfs", "neighbour", "client"),
]
FIRST_SEED = int(os.environ.get("KLOG_SEED", "0"))
SEED_COUNT = int(os.environ.get("KLOG_SEEDS", "1"))
TRIALS = [(FIRST_SEED + at, *case) for at, case in enumerate(CASES * SEED_COUNT)]


@pytest.mark.skipif(sys.platform != "linux", reason="needs mount namespaces")
@pytest.mark.timeout(600)
@pytest.mark.parametrize(("seed", "file_system", "bound", "role"), TRIALS)
def test_a_full_store_can_be_emptied(tmp_path, seed, file_system, bound, role):
    unshare = ["unshare", "-m" if os.geteuid() == 0 else "-rm"]
    if subprocess.run([*unshare, "true"]).returncode != 0:
        pytest.skip("needs the right to mount")
    trial = [*unshare, sys.executable, "-B", full_store.__file__, str(seed), file_system, bound, role]
    status = subprocess.run(trial, cwd=tmp_path).returncode
    if status == full_store.CANNOT_MOUNT:
        pytest.skip(f"needs the right to mount {file_system}, and its mkfs")
    assert status == 0
