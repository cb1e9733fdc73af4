# Small networks as PyPSA 1.4.0 saves them, with the cost that `n.optimize()` finds.
# Each has the CSV files of `usual`, except those that it replaces.
usual:
  buses: |
    name,v_nom
    north,220.0
    south,220.0
  generators: |
    name,bus,p_nom,marginal_cost
    coal,north,200.0,20.0
    gas,south,200.0,70.0
  lines: |
    name,bus0,bus1,x,s_nom
    ns,north,south,10.0,100.0
  loads-p_set: |
    ,town
    0,60.0
    1,120.0
  loads: |
    name,bus
    town,south
  network: |
    name,_multi_invest,pypsa_version,srid
    Unnamed Network,0,1.4.0,4326
  snapshots: |
    ,snapshot,objective,stores,generators
    0,2031-05-05 00:00:00,1,1,1
    1,2031-05-05 01:00:00,1,1,1
networks:
  co2_bus:
    cost: 1800
    buses: |
      name,v_nom,carrier
      north,220.0,AC
      south,220.0,AC
      fuel,1.0,gas
      air,1.0,co2
    generators: |
      name,bus,p_nom,marginal_cost
      coal,north,200.0,20.0
      gas,south,200.0,70.0
      well,fuel,500.0,5.0
    links: |
      name,bus0,bus1,bus2,efficiency,efficiency2,p_nom
      ccgt,fuel,south,air,0.5,0.2,400.0
    stores: |
      name,bus,e_nom
      sky,air,100000.0
  committable:
    cost: 5500
    generators: |
      name,bus,p_nom,p_min_pu,marginal_cost,committable
      coal,north,200.0,0.4,20.0,True
      gas,south,200.0,0.0,70.0,False
    loads-p_set: |
      ,town
      0,30.0
      1,120.0
  committable_one_snapshot:
    cost: 1800
    generators: |
      name,bus,p_nom,p_min_pu,marginal_cost,committable
      coal,north,200.0,0.0,20.0,False
      gas,south,200.0,0.3,70.0,True
    loads-p_set: null
    loads: |
      name,bus,p_set
      town,south,90.0
    snapshots: |
      ,snapshot,objective,stores,generators
      0,now,1,1,1
  country_link:
    cost: 5000
    buses: |
      name,v_nom,carrier,country
      north,220.0,AC,DK
      south,220.0,AC,DE
      h2,1.0,H2,
    loads: |
      name,bus,p_set
      town,south,0.0
      h,h2,7.0
    links: |
      name,bus0,bus1,efficiency,p_nom
      electrolyser,north,h2,0.7,50.0
  dear_backup:
    cost: 303200
    generators: |
      name,bus,p_nom,marginal_cost
      coal,north,200.0,20.0
      gas,south,200.0,15000.0
  demand_bid:
    cost: 2800
    generators: |
      name,bus,p_nom,sign,marginal_cost
      coal,north,200.0,1.0,20.0
      gas,south,200.0,1.0,70.0
      smelter,north,30.0,-1.0,-50.0
  exchange_schedule:
    cost: 3600
    generators: |
      name,bus,p_nom,marginal_cost
      coal,north,200.0,20.0
      gas,south,200.0,70.0
      border,north,50.0,45.0
    generators-p_min_pu: |
      ,border
      0,-1.0
      1,0.2
  export_contract:
    cost: 5800
    generators: |
      name,bus,p_nom,marginal_cost
      coal,north,200.0,20.0
      gas,south,200.0,70.0
      export,north,50.0,0.0
    generators-p_max_pu: |
      ,export
      0,-0.2
      1,-1.0
    generators-p_min_pu: |
      ,export
      0,-0.2
      1,-1.0
  inf_backup:
    cost: 4600
    generators: |
      name,bus,p_nom,marginal_cost
      coal,north,200.0,20.0
      gas,south,200.0,70.0
      backup,south,inf,3000.0
  load_shedding:
    cost: 4600
    generators: |
      name,bus,p_nom,sign,carrier,marginal_cost
      coal,north,200.0,1.0,,20.0
      gas,south,200.0,1.0,,70.0
      north load shedding,north,1000000000.0,0.001,load,100.0
      south load shedding,south,1000000000.0,0.001,load,100.0
    carriers: |
      name
      Load
  low_voltage:
    cost: 2400
    buses: |
      name,v_nom,carrier
      north,220.0,AC
      south,220.0,AC
      lv,1.0,low voltage
    generators: |
      name,bus,p_nom,marginal_cost
      coal,north,200.0,20.0
      gas,south,200.0,70.0
      pv,lv,30.0,0.0
    links: |
      name,bus0,bus1,p_nom,p_min_pu
      d,south,lv,50.0,-1.0
  numbered_snapshots:
    cost: 4600
    loads: |
      name,bus,p_set
      town,south,60.0
    snapshots: |
      ,snapshot,objective,stores,generators
      0,0,1,1,1
      1,1,1,1,1
  p_set:
    cost: 7600
    generators-p_set: |
      ,gas
      0,40.0
      1,40.0
  periods:
    cost: 9200
    loads-p_set: |
      ,town
      0,60.0
      1,120.0
      2,60.0
      3,120.0
    snapshots: |
      ,period,timestep,objective,stores,generators
      0,2031,2031-05-05 00:00:00,1,1,1
      1,2031,2031-05-05 01:00:00,1,1,1
      2,2040,2031-05-05 00:00:00,1,1,1
      3,2040,2031-05-05 01:00:00,1,1,1
    investment_periods: |
      period,objective,years
      2031,1.0,1.0
      2040,1.0,1.0
  projected_xy:
    cost: 4600
    buses: |
      name,v_nom,x,y
      north,220.0,412000.0,5610000.0
      south,220.0,455000.0,5540000.0
  reservoir:
    cost: 2400
    storage_units: |
      name,bus,p_nom,p_min_pu,max_hours,inflow
      dam,south,50.0,0.0,4.0,30.0
  small_reactance:
    cost: 4600
    buses: |
      name,v_nom
      north,380.0
      south,380.0
    lines: |
      name,bus0,bus1,x,s_nom
      ns,north,south,0.0001,100.0
  solved_expansion:
    cost: 4600
    buses: |
      name,v_nom,control,generator,sub_network
      north,220.0,Slack,coal,0
      south,220.0,PQ,,0
    generators: |
      name,bus,control,p_nom,p_nom_extendable,marginal_cost,p_nom_opt
      coal,north,Slack,200.0,False,20.0,200.0
      gas,south,PQ,200.0,True,70.0,20.0
    lines: |
      name,bus0,bus1,x,s_nom,carrier,sub_network,x_pu,x_pu_eff,s_nom_opt,v_nom
      ns,north,south,10.0,100.0,AC,0,0.00020661157024793388,0.00020661157024793388,100.0,220.0
    network: |
      name,_linearized_uc,_multi_invest,_objective,_objective_constant,pypsa_version,srid
      Unnamed Network,0,0,4600.0,0.0,1.4.0,4326
    buses-marginal_price: |
      ,north,south
      0,20.0,20.0
      1,20.0,70.0
    buses-p: |
      ,north,south
      0,60.0,-60.0
      1,100.0,-100.0
    buses-v_ang: |
      ,north,south
      0,0.006198347107438017,-0.006198347107438018
      1,0.010330578512396695,-0.010330578512396695
    generators-p: |
      ,coal,gas
      0,60.0,-0.0
      1,100.0,20.0
    lines-p0: |
      ,ns
      0,60.0
      1,100.0
    lines-p1: |
      ,ns
      0,-60.0
      1,-100.0
    loads-p: |
      ,town
      0,60.0
      1,120.0
    sub_networks: |
      name,slack_bus,obj
      0,north,
  trafo_shift:
    cost: 12343.70
    loads-p_set: |
      ,town
      0,150.0
      1,190.0
    transformers: |
      name,bus0,bus1,x,s_nom,phase_shift
      t,north,south,0.02,60.0,-0.5
  varying_cop:
    cost: 5500
    buses: |
      name,v_nom,carrier
      north,220.0,AC
      south,220.0,AC
      heat,1.0,heat
    loads: |
      name,bus,p_set
      town,south,0.0
      h,heat,60.0
    links-efficiency: |
      ,pump
      0,2.0
      1,4.0
    links: |
      name,bus0,bus1,p_nom
      pump,north,heat,50.0
  varying_cost:
    cost: 5200
    generators-marginal_cost: |
      ,gas
      0,10.0
      1,130.0
  varying_link:
    cost: 8100
    lines: null
    loads-p_set: |
      ,town
      0,90.0
      1,90.0
    links-p_max_pu: |
      ,cable
      0,0.0
      1,1.0
    links: |
      name,bus0,bus1,p_nom
      cable,north,south,100.0
  varying_rating:
    cost: 5600
    loads-p_set: |
      ,town
      0,90.0
      1,90.0
    lines-s_max_pu: |
      ,ns
      0,0.5
      1,1.3
  weightings:
    cost: 16200
    snapshots: |
      ,snapshot,objective,stores,generators
      0,2031-05-05 00:00:00,5.0,5.0,5.0
      1,2031-05-05 01:00:00,3.0,3.0,3.0
  zero_reactance:
    cost: 4600
    lines: |
      name,bus0,bus1,s_nom
      ns,north,south,100.0
