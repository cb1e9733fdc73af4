"""A RAW file with a saved dispatch."""

RAW = """0, 100.0, 33, 0, 1, 50.0
Units with the default limits of PSS/E

1,'WEST',230.0,3
2,'MID',230.0,2
3,'EAST',230.0,2
0
3,'1',1,1,1,200
0
0
1,'1',120
2,'1',50
3,'1',30
0
1,2,'1',0.0,0.1
2,3,'1',0.0,0.1
0
Q
"""
