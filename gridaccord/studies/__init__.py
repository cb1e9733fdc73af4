"""Studies: `clear`, `couple`, `study`, `sweep` and `adequacy`. They simulate a market in memory, without chains.

codes          the codes of diagnostics
merging        merges the diagnostics of many results into a few
refilling      lets batteries end with their first energy
resuming       decides whether stored results are continued, set aside or refused
tasks/         independent tasks on this machine's cores or on a Ray cluster
clearing/      `clear` and `couple`: the intervals of a case, with or without regions
study_folder/  keeps the results of a simulation as Parquet, part by part
parts/         runs a study in parts of some days, side by side
sweep/         runs a scenario with many combinations of parameters
adequacy/      how often demand goes unserved, from samples of outages and weather
sizing/        chooses the sizes of candidates over weather years
benefit/       what a line or a battery is worth: a study without and with it
"""
