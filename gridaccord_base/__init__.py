"""The few things that every package of GridAccord needs. This package imports none of the others.

errors      the base class of all errors, and the error for unusable settings
text        makes the text of others safe to print, and suggests names
json_text   the one way to write JSON
grouping    groups values by a key
copies      the base class of objects that deep copies share
garbage     lets the garbage collector run less often
time_limit  calls what may hang, without hanging the caller
quantities  reads numbers with units, such as `20 MW`
diagnostics  the type of all warnings, with its codes and kinds
codes       the codes of the diagnostics about files of settings
verdicts    judges a result by its diagnostics
setting_errors  explains errors in settings files
settings    reads and checks YAML files of settings
combinations  the table of options that do not work together
release     the version and the hash of the source
shadowing   notices a user's file with the name of one of the packages
stamps      the format of each stored file
identities  hashes of settings that survive a new key
"""
