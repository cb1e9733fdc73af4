"""Reads the formats that GridAccord does not write. No reader executes anything from a file.

draft                    collects the elements of a case and checks them
powsybl                  networks that the library pypowsybl has loaded
powsybl_files            UCTE, IIDM, DGS, RAWX and IEEE CDF
cim_objects              the objects in CGMES files, also those that pypowsybl passes over
cgmes                    CGMES models
pandapower_tables        the tables in pandapower's JSON files
pandapower_transformers  pandapower's model of transformers
pandapower_columns       what is known about these tables, their columns and the options
pandapower_controllers   tap changers and curves of reactive power
pandapower_loads         loads that depend on the voltage
pandapower_series        the time series of ConstControl
pandapower_stores        controllable batteries
slack_angles             the saved power of several slacks in one island
simbench                 the profiles of SimBench
pandapower               pandapower networks
pglib_uc                 instances of PGLib-UC
rts_gmlc                 the source tables of RTS-GMLC
psse/                    PSS/E RAW files
"""
