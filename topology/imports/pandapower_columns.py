"""What is known about the tables of a pandapower network, and about their columns."""

from __future__ import annotations

from topology.account import Known

_LABELS = "name type std_type geo coords subnet voltLvl substation phys_type description origin_* uuid sn_*"
_OF_FAULTS = "*0_* *_sc_* rx* k k? *_ohm xdss_pu pg_percent power_station_* current_source generator_type lrc_pu"
_INJECTION = "bus in_service p_mw q_mvar scaling controllable m??_p_mw m??_q_mvar profile"
_CURVES = "*capability* curve_style"
_WINDINGS = (
    "*_bus sn_* vn_* vk* pfe_kw i0_percent shift_* tap* id_characteristic_table leakage_* in_service parallel df "
    "max_loading_percent loss_side"
)


def _known(used: str, no_effect: str = "", ac_only: str = "") -> Known:
    return Known(used, f"{_LABELS} {_OF_FAULTS} {no_effect}", ac_only)


_TRANSFORMER = _known(_WINDINGS, "vector_group oltc pt_percent", "autoTap*")
TABLES = {
    "bus": _known("name vn_kv zone in_service m??_vm_pu"),
    "load": _known(_INJECTION, "", "const_*"),
    "sgen": _known(_INJECTION, "slack_weight kappa max_ik_ka", _CURVES),
    "gen": _known(f"{_INJECTION} vm_pu slack", "slack_weight vn_kv cos_phi m??_vm_pu va_degree", _CURVES),
    "ext_grid": _known(f"{_INJECTION} vm_pu", "va_degree slack_weight p_disp_mw s_sc_*"),
    "storage": _known(_INJECTION, "soc_percent m??_e_mwh efficiency_percent self-discharge*"),
    "motor": _known("bus in_service pn_mech_mw loading_percent efficiency_percent scaling cos_phi", "*_n* vn_kv"),
    **dict.fromkeys(("asymmetric_load", "asymmetric_sgen"), _known("bus in_service [pq]_?_m* scaling")),
    "ward": _known("bus in_service [pq][sz]_m*"),
    "xward": _known("bus in_service [pq][sz]_m*", "slack_weight", "r_ohm x_ohm vm_pu"),
    "shunt": _known("bus in_service p_mw q_mvar vn_kv step step_dependency_table", "max_step id_characteristic*"),
    "line": _known(
        "*_bus in_service length_km [rx]_ohm_per_km c_nf_per_km g_us_per_km max_i_ka df parallel max_loading_percent",
        "alpha *temp* tdpf* q_mm2",
    ),
    "trafo": _TRANSFORMER,
    "trafo3w": _TRANSFORMER,
    "trafo_characteristic_table": _known("*"),
    "impedance": _known("*_bus in_service [rx]ft_pu sn_mva", "", "[rx]tf_pu [gb][ft]_pu"),
    "switch": _known("bus element et closed z_ohm", "in_ka"),
    "dcline": _known("*_bus in_service p_mw loss_* max_p_mw", "length_km max_loading_percent", "vm_* m??_q_*"),
    "poly_cost": _known("element et cp?_*", "redispatch_*", "cq?_*"),
    "pwl_cost": _known("element et points power_type"),
}
OTHERS = Known(
    no_effect="_* res_* *version converged OPF_converged name f_hz sn_mva std_types* user_pf_options *_geodata group "
    "measurement substation loadcases characteristic *_spline output_writer protection bus_dc line_dc source_dc "
    "load_dc",
    ac_only="svc ssc q_capability_*",
    unused="controller shunt_characteristic_table profiles",
    changes_power="tcsc vsc b2b_vsc vsc_stacked vsc_bipolar",
)
"""The other entries of a network. DC buses matter only through their converters."""
