# A morning on which the wind comes five hours late. grid/series.csv is the forecast, and grid/actual.csv is what
# happens. The grid and its series are made up.
name: Late wind
case: grid
day_ahead: true
intervals: 12
devices: {meters: 20, flexible_share: 0}
