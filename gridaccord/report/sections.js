// Shows each section for which the page has data. A page lacks the scripts that only runs or only bidding feeders need.

const OF_BOTH = [showHead, showDiagnostics, showTiles, showSurpluses, showGrid, showNetwork, showPrices, showMix, showStores, showSecurity, showBindingLimits, DATA.bidding ? showBidding : () => dropSection("bidding")];
const OF_ONE = STUDY
  ? [showSimulated, showSeams]
  : [showVerdict, showFeeders, showAc, showCarriers, showDayAhead, showLines, showMoney, showScores, showAgreement, showFaults, showProof, showPerformance, showColumns];
for (const show of [...OF_BOTH, ...OF_ONE]) show();
