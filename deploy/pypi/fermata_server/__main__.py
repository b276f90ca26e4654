"""`python -m fermata_server`: replaces the interpreter with the binary."""

import os
import signal
import sys

from . import binary_path

if __name__ == "__main__":
    # Python ignores SIGXFSZ, and the binary's jobs would inherit that.
    signal.signal(signal.SIGXFSZ, signal.SIG_DFL)
    try:
        binary = binary_path()
        os.execv(binary, [binary, *sys.argv[1:]])
    except OSError as error:
        sys.exit(f"fermata-server: {error}")
