"""New terms for a running market. The chains keep their ids, their blocks and their books.

terms  the hub's change that lets regions join or leave, and changes the tie-lines
"""
