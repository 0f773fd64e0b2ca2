"""Checks the HTTP API with real programs against three nodes. Run it with `make http-test`.

    python3 Scripts/http-test [NAME...]

Each file with_NAME.py has a function main(), which runs in an empty directory. Without names, all
of them run. GREPVINE_BINARY is the binary (default .build/release/grepvine). The exit code is 1 if
a check fails; the directory with the logs is then kept.
"""

import importlib
import os
import pathlib
import shutil
import sys
import tempfile
import traceback

import harness

known = sorted(path.stem[5:] for path in pathlib.Path(__file__).parent.glob("with_*.py"))
names = sys.argv[1:] or known
if not set(names) <= set(known):
    raise SystemExit(f"usage: http-test [NAME...]; the names are {', '.join(known)}")
for module in [importlib.import_module(f"with_{name}") for name in names]:
    print(f"== {module.__name__[5:]}", flush=True)
    directory, earlier = tempfile.mkdtemp(prefix="grepvine-http-"), len(harness.failures)
    os.chdir(directory)
    try:
        module.main()
    except Exception:
        harness.check(False, f"{module.__name__} runs to its end", traceback.format_exc())
    os.chdir("/")
    if len(harness.failures) == earlier:
        shutil.rmtree(directory)
    else:
        print(f"the logs are in {directory}")
sys.exit(1 if harness.failures else 0)
