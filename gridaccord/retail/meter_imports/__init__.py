"""`gridaccord readings`: imports meter files, shows readings, and writes the logs of meters.

own_meters    an organization's meters in one region: their keys, and the calls to its node
naming        decides which device each series of a file belongs to
sums          keeps running sums of interval values apart from real registers
planning      turns a series into the readings and events that the ledger lacks
importing     sends the series of a file, and reports what was left out
combining     combines the files of a register into the course that invoices should see
folder_files  finds the meter files below a folder, and decides whose values they have
inventory     remembers which file gave which values
folders       makes the ledger match all files below a folder
boundaries    tells whether values beyond a period cast doubt on its registers
recording     checks an event against the readings next to it, and records it
showing       lists meters, and one meter's readings and events
"""
