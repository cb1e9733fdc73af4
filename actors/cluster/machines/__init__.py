"""Runs on several machines that share no folder. Each node keeps its files on the disk of its own machine.

disk       the file operations that one machine carries out for another
homes      records which machine has a node's folder, and sets the nodes' addresses
machine    another machine of the cluster, to which a run lends folders
placement  chooses a machine for each organization
"""
