# A winter week with six devices that choose the hours in which they withdraw or inject energy.
# docs/guides/units.md explains them.
# The devices end emptier than they begin, so the cost of a single day is an estimate.
name: Devices that plan ahead
case: ../strategies/grid
load_profile:
  start: 2030-01-07T00:00:00+00:00
  factors: # a line for each day, from Monday on
    [0.45, 0.42, 0.40, 0.40, 0.43, 0.52, 0.70, 0.90, 1.02, 1.05, 1.04, 1.05, 1.06, 1.02, 1.00, 1.00, 1.08, 1.20, 1.22, 1.15, 1.00, 0.85, 0.68, 0.54,
     0.46, 0.42, 0.41, 0.41, 0.44, 0.54, 0.72, 0.93, 1.05, 1.07, 1.06, 1.06, 1.07, 1.04, 1.02, 1.02, 1.10, 1.22, 1.23, 1.16, 1.01, 0.86, 0.69, 0.55,
     0.47, 0.43, 0.41, 0.41, 0.44, 0.54, 0.72, 0.94, 1.06, 1.08, 1.07, 1.07, 1.08, 1.05, 1.03, 1.02, 1.11, 1.23, 1.24, 1.17, 1.02, 0.87, 0.70, 0.56,
     0.47, 0.43, 0.41, 0.41, 0.44, 0.53, 0.71, 0.92, 1.04, 1.06, 1.05, 1.06, 1.07, 1.03, 1.01, 1.01, 1.09, 1.21, 1.22, 1.15, 1.01, 0.86, 0.69, 0.55,
     0.46, 0.42, 0.40, 0.40, 0.43, 0.52, 0.69, 0.89, 1.01, 1.03, 1.02, 1.02, 1.02, 0.98, 0.95, 0.95, 1.03, 1.14, 1.15, 1.08, 0.95, 0.82, 0.67, 0.55,
     0.46, 0.42, 0.39, 0.38, 0.39, 0.42, 0.48, 0.57, 0.68, 0.77, 0.81, 0.83, 0.84, 0.80, 0.77, 0.77, 0.85, 0.98, 1.00, 0.95, 0.85, 0.75, 0.63, 0.52,
     0.44, 0.40, 0.37, 0.36, 0.36, 0.38, 0.41, 0.47, 0.57, 0.67, 0.73, 0.77, 0.78, 0.74, 0.70, 0.70, 0.79, 0.94, 0.98, 0.94, 0.84, 0.73, 0.61, 0.50]
seed: 1
devices: {meters: 50, flexible_share: 0}
vehicles: # thirty buses of a depot
  - {name: depot, bus: town, power_mw: 3, energy_mwh: 12, used_mwh: 9, arrives: 18, leaves: 6, local_time: true}
heat_pumps:
  - name: school
    bus: town
    power_mw: 2
    heat_capacity_mwh_per_k: 4
    heat_loss_mw_per_k: 0.12
    outside_c: [-1, -1, -2, -2, -3, -3, -2, -1, 0, 2, 3, 4, 5, 5, 5, 4, 3, 2, 1, 1, 0, 0, -1, -1]
electrolysers:
  - {name: works, bus: mill, power_mw: 10, tank_mwh: 40, delivery_mw: 3}
water_pumps:
  - {name: tower, bus: mill, power_mw: 2, kwh_per_m3: 0.5, reservoir_m3: 12000, drawn_m3_per_h: 1500}
chp_plants:
  - {name: hospital, bus: town, power_mw: 4, fuel_per_mwh: 30, tank_mwh: 20, drawn_mw: 2}
batteries: # solar panels that are stronger than their connection to the grid
  - name: meadow
    bus: harbour
    power_mw: 8
    energy_mwh: 24
    connection_mw: 10
    solar_mw: [0, 0, 0, 0, 0, 0, 0, 0, 2, 7, 12, 15, 16, 15, 11, 6, 1, 0, 0, 0, 0, 0, 0, 0]
