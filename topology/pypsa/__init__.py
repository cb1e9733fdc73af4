"""PyPSA networks: folders of CSV files, and netCDF files. PyPSA parses and writes them, so it has to be installed.

reading  cases from PyPSA networks
writing  cases as PyPSA networks
"""
