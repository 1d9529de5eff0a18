"""The command line program `af`, which runs nodes, explains their configuration and queries running clusters.

    $ af run main:app --server.port=0
    $ af config explain server.port

`program.py` has the table of commands. The modules that a command needs are imported when it is invoked.
"""

from __future__ import annotations

import signal

__all__ = ["main"]


def main() -> None:
    """Run the command line of this process. This is the entry point of `af` and `app-framework`."""
    # Ctrl+C ends the process directly until an application handles the signal. Nothing has to be closed before that,
    # and a KeyboardInterrupt during an import may be swallowed or changed to another error by the imported library.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    from app_framework._internal.system import ownership
    from app_framework._internal.system.terminal import use_utf8_streams
    from app_framework.cli.program import program

    ownership.is_own_process = True
    use_utf8_streams()
    program.main()
