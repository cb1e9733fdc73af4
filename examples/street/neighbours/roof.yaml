contracts:
  - name: Roof of house 4
    payer: house5
    payee: house4
    resources: [M4, M5]
    begins: 2025-06-23T15:00+02:00
    ends: 2026-01-01
    zone: Europe/Vienna
    covers_percent: 100
    currency: EUR
    pays: min(injected_wh, group_withdrawn_wh - withdrawn_wh) * (strike - bus_price)
    values: {strike: 15 ct/kWh}
