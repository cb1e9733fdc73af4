"""Runs the command line as `python -m gridaccord.cli`."""

from gridaccord.cli import main

if __name__ == "__main__":
    main()
