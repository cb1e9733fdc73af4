"""Lists the packages, and puts `examples/` into the wheel. pyproject.toml cannot both find packages and add one."""

from setuptools import find_namespace_packages, setup

CODE = ["actors*", "coordinator*", "gridaccord", "gridaccord.*", "gridaccord_base*", "protos*", "topology*"]

setup(
    packages=[*find_namespace_packages(include=CODE), "gridaccord.examples"],
    package_dir={"gridaccord.examples": "examples"},
)
