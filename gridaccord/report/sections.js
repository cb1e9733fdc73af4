// Shows each section for which the page has data. The page of a study lacks the scripts that only a run needs.

document.querySelectorAll(`section[data-only="${STUDY ? "run" : "study"}"]`).forEach((section) => dropSection(section.id));
const OF_BOTH = [showHead, showDiagnostics, showTiles, showSurpluses, showGrid, showNetwork, showPrices, showMix, showStores, showSecurity, showBidding];
const OF_ONE = STUDY
  ? [showSimulated, showLimits, showSeams]
  : [showVerdict, showFeeders, showAc, showCarriers, showDayAhead, showLines, showMoney, showMisfits, showSuspects, showDisputes, showScores, showAgreement, showFaults, showProof, showPerformance, showColumns];
for (const show of [...OF_BOTH, ...OF_ONE]) show();
