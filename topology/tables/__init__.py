"""Reads the tables that users bring, as people and spreadsheets save them. Ambiguous input is refused, never guessed.

text     the text of a file in any encoding, and cells that a spreadsheet shows as text
numbers  numbers with decimal points or commas
times    dates and times in their usual spellings
table    finds the separator and the header, and holds the cells
clock    turns a column of local times into instants, also when the clocks change
"""
