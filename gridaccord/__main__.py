"""Runs the command line as `python -m gridaccord`, for an installation whose scripts are not on the PATH."""

from gridaccord.cli import main

if __name__ == "__main__":
    main()
