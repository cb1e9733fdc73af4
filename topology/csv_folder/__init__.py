"""Reads and writes a case as a folder of CSV files. The documentation of the input formats describes the columns.

layout      the files and their columns
misnamed    the column or the file for which an unknown name probably stands
rows        opens the files, checks their columns, and converts cells
series      time series, with a row for each value or a column for each element
costs       piecewise and polynomial costs
reserves    the reserves of the day-ahead market, and their offers
commitment  the subfolder with the data of the day-ahead stage
equipment   tap changers, inverters and parts of demand
reactive    the subfolder with the data of voltages
batteries   batteries that are units for a single moment, and stores once the case has series
reading     builds the case
writing     writes a case
"""

from topology.csv_folder.reading import read_csv_folder
from topology.csv_folder.writing import write_csv_folder

__all__ = ["read_csv_folder", "write_csv_folder"]
