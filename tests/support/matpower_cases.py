"""MATPOWER's own cases as `.m` files, from their copies in PYPOWER."""

from importlib import import_module

import numpy as np


def matpower_file(folder, name, **fields):
    """Write a case such as `case30` or `t.t_case30_userfcns`. `fields` are further matrices; `a__b` is `mpc.a.b`."""
    function = name.rpartition(".")[2]
    case = getattr(import_module(f"pypower.{name}"), function)()
    fields = {key: case[key] for key in ("bus", "gen", "branch", "gencost")} | fields
    lines = [f"function mpc = {function}", "mpc.version = '2';", f"mpc.baseMVA = {case['baseMVA']};"]
    for key, matrix in fields.items():
        rows = ";\n".join(" ".join(map(str, row)) for row in np.atleast_2d(matrix).tolist())
        lines.append(f"mpc.{key.replace('__', '.')} = [\n{rows}\n];")
    path = folder / f"{function}.m"
    path.write_text("\n".join(lines) + "\n")
    return path
