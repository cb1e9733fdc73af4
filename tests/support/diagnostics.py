"""Finds diagnostics by their codes. `tests/test_codes.py` demands a call of `raised` for each code."""

from gridaccord_base.diagnostics import restored


def raised(code, diagnostics):
    """Return the first diagnostic with this code, from objects or JSON records. From printed text, return its line."""
    if isinstance(diagnostics, str):
        found = [line for line in diagnostics.splitlines() if line.endswith(f": {code}]")]
    else:
        diagnostics = [*map(restored, diagnostics)]
        found = [diagnostic for diagnostic in diagnostics if diagnostic.code == code]
    assert found, f"{code} is not among {diagnostics}"
    return found[0]


def codes_of(diagnostics):
    return [restored(diagnostic).code for diagnostic in diagnostics]
