// The page of a third party, who reads a meter with a customer's permission.

let permission, chosenPeriod;
entitle("Shared meter", "");
attempt(() => showProven(({ holder, permissions }) => {
  if (!holder.permission) return location.replace(`account${location.hash}`);
  permission = permissions.find((one) => one.number === holder.permission);
  Proof.need(permission, "entries: the permission is missing");
  put("check");
  put("terms", facts([["For", permission.name], ["Purpose", permission.purpose], ["Meter", permission.meter],
    ["Readings", daysText(permission.from, permission.until)], ["Access", `up to ${dateText(permission.expires - 1n)}, unless the customer revokes it`]]));
  chosenPeriod = periodFields(byId("fetch").elements, Number(permission.from), Number(permission.until));
}))();

onSubmit("fetch", async () => {
  put("series");
  const [fromS, untilS] = chosenPeriod(), { permissions: [{ reads }] } = await linked();
  await act(join("F", uint(reads + 1n, 4), uint(fromS, 8), uint(untilS, 8)));
  await showSeries(permission.meter, fromS, untilS);
});
