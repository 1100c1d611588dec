"""Makes the helpers of the other suites importable."""

import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path += [str(ROOT / folder) for folder in ("deploy", "tests/admin_py", "tests/deploy_py", "tests/support")]
