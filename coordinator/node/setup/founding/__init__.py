"""Builds a consortium from its terms and from one part for each region.

`init` makes all parts from one grid. With `prepare`, each region makes its own. Both then build the same documents.

terms       the consortium file, and the terms that all members share
parts       the public and the private part of a region
joining     joins the public parts into one interconnection
outlines    the public facts with which a hub registers a region
documents   builds the genesis documents and the files of each member, in memory
folders     writes a member's folder
own_region  makes a region's part from its own files
exchange    the signed file in which a member sends its parts to the others
"""
