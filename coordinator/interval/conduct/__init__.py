"""The conduct of participants, as a region's chain records it, and the consequences that genesis defines.

meter_names  the names of meters
suspects     meters that show too little, according to feeder meters
scores       each owner's reliability, computed from its bills
"""
