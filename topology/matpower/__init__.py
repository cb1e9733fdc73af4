"""Reads MATPOWER case files (`.m`). Such a file is a MATLAB program, but it is never executed.

expressions  evaluates arithmetic on numbers and matrices
tables       the tables of the case format, and their columns
parser       follows the assignments of a file, and refuses all other code
binary       the fields of a MAT-file
costs        the costs of generators and DC lines
dc_lines     DC lines, with their losses and costs
interfaces   limits on sums of flows
reserves     zones of reserve, with the offers of their units
extras       reactive data, rules of commitment, and the account of the file
reading      builds a case from the tables
"""

from topology.matpower.reading import read_matpower

__all__ = ["read_matpower"]
