"""Runs the same inputs with today's code and with a commit from git, and lists each value that differs.

differences  compares the values of two trees, and groups the differences by kind
simulate     the program that each tree runs on scenarios and cases
results      reads values from files and printed lines
markets      small seeded markets for each pair of features
jobs         the shell scripts for markets, examples, guides and a user's cases, and how a tree runs them
"""
