currency: EUR
time_zone: Europe/Vienna
vat_percent: 20
strict: true
supplier: {name: Valley Energy, address: "Example Road 1, 1000 Sampletown"}
tariffs:
  home:
    per_kwh: [{from: "06:00", until: "22:00", price: 0.29}, {price: 0.18}]
    feed_in_per_kwh: 0.06
    per_day: 0.30
communities:
  neighbours: {key: by_use, buy_per_kwh: 0.15, sell_per_kwh: 0.12}
