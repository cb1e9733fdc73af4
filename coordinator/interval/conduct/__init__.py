"""Records how well participants behave, and applies the penalties that the region's genesis defines.

meter_names  the names of meters
suspects     meters that show too little, according to feeder meters
scores       each owner's reliability, computed from its bills
"""
