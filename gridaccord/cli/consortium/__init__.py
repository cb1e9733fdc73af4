"""Commands that create and operate a consortium.

contents      encodes the JSON that users give to `submit` and `signal`
serve         `gridaccord init`, `serve`, `status`, `submit`
members       `gridaccord keys`, `admit`, `join`, `rotate`, `dismiss`, `signal`
certificates  `gridaccord renew`, `request`, `certify`, `install`, `revoke`, `extend`
grid_file     the file with a change of a region's grid
grid          `gridaccord grid`
migrate       continues chains of the first release as new chains
"""
