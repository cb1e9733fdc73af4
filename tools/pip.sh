#!/bin/sh
# Stands in for pip in a new environment, until its first call replaces it with the real one. Without it, `pip install`
# in the activated environment would reach the pip of another Python.
python=$(dirname "$0")/python
"$python" -m ensurepip --default-pip >/dev/null && exec "$python" -m pip "$@"
