"""Finds the outages that overload lines, without storing a factor for each pair of lines.

wanted  which outages of each line a search must find
sieve   the strongest outages of each line, and a bound on all others
"""
