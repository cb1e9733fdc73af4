"""Tests of whole markets, with one folder for each subject.

`consistency` has the laws that hold for all subjects and all ways in, and `support` has the shared builders.
"""
