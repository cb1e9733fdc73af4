# Three of four years are windy. The file has the power of the wind farm at its largest size.
years:
  windy: [{file: wind.csv, column: windy, element: available, id: wind}]
  calm: [{file: wind.csv, column: calm, element: available, id: wind}]
weights: {windy: 3, calm: 1}
