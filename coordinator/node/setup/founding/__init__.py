"""Builds a consortium from its terms and from one part for each region.

`init` makes all parts from one grid. With `prepare`, each region makes its own. Both then build the same documents.
`amend` takes the same kind of parts, and gives new terms to a consortium that runs.

codes        the codes of diagnostics
terms        the consortium file, and the terms that all members share
parts        the public and the private part of a region
differences  names the places at which two members' files differ
running      describes a consortium that runs already, and checks new terms against it
joining      joins the public parts into one interconnection
outlines     the public facts with which a hub registers a region
first_files  the files that a member needs for a new seat
documents    builds the genesis documents and the files of each member, in memory
community    checks a community against the card of the region that it joins
amendment    derives what new terms change in a running consortium
folders      writes a member's folder
own_region   makes a region's part from its own files
choices      a member's approvers and retention, and the warnings without them
exchange     the signed file in which a member sends its parts to the others
"""
