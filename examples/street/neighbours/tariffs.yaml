currency: EUR
time_zone: Europe/Vienna
vat_percent: 20
strict: true
supplier:
  name: Valley Energy
  address: Example Road 1, 1000 Sampletown
  iban: AT611904300234573201
  bic: BKAUATWW
  creditor_id: DE98ZZZ09999999999
web_address: http://127.0.0.1:7450
tariffs:
  home:
    components:
      - {name: Energy, per_kwh: 22 ct/kWh}
      - {name: Grid fee, per_used_kwh: 8 ct/kWh}  # also on energy from a neighbour
      - {name: Feed-in, feed_in_per_kwh: 6 ct/kWh}
