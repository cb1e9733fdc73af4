"""Tests of `gridaccord web`, of the verifiers in one file and in the browser, and of checkpoints."""
