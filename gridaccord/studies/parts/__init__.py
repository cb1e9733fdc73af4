"""A study in parts of some days, which run side by side. A seam is the time at which two parts meet.

Each part is an ordinary simulation of its own days and the day before. The look-ahead of the whole study says how
full the stores are at each seam, and what their energy is worth. A part that has begun early runs again if the
one before leaves other levels. It also does if its warm-up has missed the state of a committed unit or a tap changer.

inputs      all that a worker needs, without any file
strategies  refuses strategies that learn
seams       passes the state in which a part ends to the next part
spans       divides a market into parts, and cuts one out
accuracy    how far the cost of the parts can be from the optimum
worker      simulates one part
notices     the warnings of all parts together
jobs        runs the parts that a folder lacks, as tasks
"""
