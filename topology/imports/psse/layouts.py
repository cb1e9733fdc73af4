"""The sections of a RAW file and the fields of their records, in each version, and what is known about them."""

from __future__ import annotations

import re
from functools import cache
from typing import NamedTuple

from topology.account import Known

VERSIONS = range(32, 37)
_OWNERS = "O1 F1 O2 F2 O3 F3 O4 F4"
_RATES = "RATE1 RATE2 RATE3 " + " ".join(f"RATE{number}@34-" for number in range(4, 13))
_MORE_RATES = "RATE[4-9] RATE1[0-2]"
_FIELD = re.compile(r"(\w+)(\??)(?:=([^@ ]*))?(?:@(\d+)(-?)(\d*))?")


class Section(NamedTuple):
    """A kind of record. `title` matches the comment that announces it.

    `NAME=1@34-35` is a field with the default 1 in the versions 34 to 35. `NAME?` is there only if it is in quotes.
    """

    title: str
    fields: str
    known: Known
    since: int = VERSIONS[0]


SECTIONS = {
    "bus": Section(
        "^BUS",
        "I NAME BASKV IDE=1 AREA=1 ZONE OWNER VM=1 VA NVHI=1.1 NVLO=0.9 EVHI EVLO",
        Known("I NAME BASKV IDE AREA VM NVHI NVLO EVHI EVLO", "ZONE OWNER VA"),
    ),
    "load": Section(
        "^LOAD(?! TYPE)",
        "I ID=1 STAT=1 AREA ZONE PL QL IP IQ YP YQ OWNER SCALE INTRPT DGENP@34- DGENQ@34- DGENM@34- LOADTYPE@34- "
        "NAME@36",
        Known("I ID STAT PL QL IP IQ YP YQ DGEN?", "AREA ZONE OWNER SCALE INTRPT LOADTYPE NAME"),
    ),
    "fixed shunt": Section("FIXED", "I ID=1 STAT=1 GL BL NAME@36", Known("I ID STAT GL BL", "NAME")),
    "voltage droop": Section("DROOP", "", Known(ac_only="*"), 36),
    "generator": Section(
        "^GENERATOR",
        "I ID=1 PG QG QT=9999 QB=-9999 VS=1 IREG NREG@35- MBASE ZR ZX RT XT GTAP STAT=1 RMPCT PT=9999 PB=-9999 "
        f"BASLOD@35- {_OWNERS} WMOD WPF=1 NREG@34 DROOPNAME@36 NAME@36",
        Known(
            "I ID PG QG QT QB VS IREG STAT PT PB WMOD WPF",
            "NREG MBASE ZR ZX RT XT GTAP RMPCT O? F? NAME",
            "DROOPNAME",
            "BASLOD",
        ),
    ),
    "rating set": Section(
        "RATING", f"RSETNAM DESC {_RATES}", Known("RSETNAM RATE[1-3]", "DESC", unused=_MORE_RATES), 36
    ),
    "branch": Section(
        "BRANCH",
        f"I J CKT=1 R X B NAME@34- {_RATES} GI BI GJ BJ STAT=1 BP@36 MET LEN {_OWNERS}",
        Known("I J CKT R X B RATE[1-3] GI BI GJ BJ STAT", "NAME MET LEN O? F?", "", _MORE_RATES, "BP"),
    ),
    "switching device": Section(
        "^(SYSTEM )?SWITCHING DEVICE(?! RATING)",
        f"I J CKT=1 X=0.0001 {' '.join(f'RATE{n}@34-35' for n in range(1, 13))} RSETNAM@36 STAT=1 NSTAT MET STYPE NAME",
        Known("I J CKT X RATE[1-3] RSETNAM STAT", "NSTAT MET STYPE NAME", unused=_MORE_RATES),
        34,
    ),
    "transformer": Section(
        "^TRANSFORMER(?! IMP)",
        f"I J K CKT=1 CW=1 CZ=1 CM=1 MAG1 MAG2 NMETR NAME STAT=1 {_OWNERS} VECGRP ZCOD",
        Known("I J K CKT CW CZ CM MAG2 STAT ZCOD", "NMETR NAME O? F? VECGRP", "MAG1"),
    ),
    "area": Section("^AREA", "I ISW PDES PTOL NAME", Known(no_effect="I ISW PDES PTOL NAME")),
    "two-terminal DC line": Section(
        "TWO.TERM",
        "NAME MDC RDC SETVL VSCHD VCMOD RCOMP DELTI METER DCVMIN CCCITMX CCCACC",
        Known("NAME MDC RDC SETVL VSCHD", "VCMOD RCOMP DELTI METER DCVMIN CCCITMX CCCACC"),
    ),
    "VSC DC line": Section("VSC|VOLTAGE SOURCE", f"NAME MDC=1 RDC {_OWNERS}", Known("NAME MDC RDC", "O? F?")),
    "impedance correction": Section("IMPEDANCE", "", Known("*")),
    "multi-terminal DC line": Section(
        "MULTI.TERM",
        "NAME NCONV NDCBS NDCLN MDC VCONV VCMOD VCONVN",
        Known("NAME NCONV NDCBS NDCLN MDC VCONV VCONVN", "VCMOD"),
    ),
    "multi-section line": Section(
        "MULTI.SECT", f"I J ID=&1 MET {' '.join(f'DUM{n}' for n in range(1, 10))}", Known("I J ID DUM?", "MET")
    ),
    "zone": Section("^ZONE", "I NAME", Known(no_effect="I NAME")),
    "inter-area transfer": Section("INTER.AREA", "ARFROM ARTO TRID PTRAN", Known(no_effect="AR* TRID PTRAN")),
    "owner": Section("^OWNER", "I NAME", Known(no_effect="I NAME")),
    "FACTS device": Section(
        "FACTS",
        "NAME I J MODE=1 PDES QDES VSET SHMX TRMX VTMN VTMX VSMX IMX LINX RMPCT OWNER SET1 SET2 VSREF FCREG NREG@35- "
        "MNAME NREG@34",
        Known(
            "NAME I J MODE PDES SET1 SET2",
            "TRMX VTMN VTMX VSMX IMX LINX RMPCT OWNER VSREF FCREG NREG MNAME",
            "QDES VSET SHMX",
        ),
    ),
    "switched shunt": Section(
        "^SWITCHED",
        "I ID=1@35- MODSW ADJM STAT=1 VSWHI VSWLO SWREG NREG@35- RMPCT RMIDNT BINIT NAME?@36 "
        + " ".join(f"S{n}@35- N{n} B{n}" for n in range(1, 9))
        + " NREG@34",
        Known("I ID STAT BINIT", "ADJM VSW* SWREG NREG RMPCT RMIDNT NAME S? N? B?", "MODSW"),
    ),
    "GNE device": Section("GNE", "", Known(changes_power="*")),
    "induction machine": Section(
        "INDUCTION",
        "I ID=1 STAT=1 SCODE DCODE AREA ZONE OWNER NAME?@36 TCODE BCODE MBASE RATEKV PCODE=1 PSET H A B D E RA XA XM "
        "R1 X1 R2 X2 X3 E1 SE1 E2 SE2 IA1 IA2 XAMULT",
        Known("I ID STAT PCODE PSET", "?CODE AREA ZONE OWNER NAME H A B D E", "MBASE RATEKV R? X? E? SE? IA? XAMULT"),
    ),
    "load type": Section("LOAD TYPE", "", Known(no_effect="*"), 36),
    "interface": Section("INTERFACE(?! EL)", "", Known(changes_power="*"), 36),
    "interface element": Section("INTERFACE EL", "", Known(no_effect="*"), 36),
    "substation": Section("^SUBSTATION", "", Known(no_effect="*"), 34),
}
"""The sections, in the order of a file."""

PARTS = {
    "transformer impedance": Section(
        "", "R12 X12 SBASE12 R23 X23 SBASE23 R31 X31 SBASE31 VMSTAR ANSTAR", Known("R?? X?? SBASE??", "VMSTAR ANSTAR")
    ),
    "transformer winding": Section(
        "",
        f"WINDV NOMV ANG {_RATES} COD CONT NODE@35- RMA RMI VMA VMI NTP TAB CR CX CNXA NODE@34",
        Known("WINDV NOMV ANG RATE[1-3] RM? TAB", "CONT NODE VM? NTP CR CX CNXA", "COD", _MORE_RATES),
    ),
    "DC converter": Section(
        "",
        "I NB ANMX ANMN RC XC EBAS TR TAP TMX TMN STP IC ND@35- IF IT ID XCAP ND@34",
        Known("I", "IC ND IF IT ID", "NB ANM? RC XC EBAS TR TAP TM? STP XCAP"),
    ),
    "VSC converter": Section(
        "",
        "I TYPE MODE DCSET ACSET ALOSS BLOSS MINLOSS SMAX IMAX PWF MAXQ MINQ VSREG NREG@35- RMPCT NREG@34",
        Known("I TYPE DCSET *LOSS SMAX IMAX", "PWF VSREG NREG RMPCT", "MODE ACSET MAXQ MINQ"),
    ),
    "DC terminal": Section(
        "",
        "I N ANGMX ANGMN RC XC EBAS TR TAP TPMX TPMN TSTP SETVL DCPF MARG CNVCOD",
        Known("I SETVL", "DCPF MARG CNVCOD", "N ANGM? RC XC EBAS TR TAP TPM? TSTP"),
    ),
    "DC bus": Section("", "IDC IB AREA ZONE NAME IDC2 RGRND OWNER", Known("IDC IB IDC2", "AREA ZONE NAME RGRND OWNER")),
    "DC link": Section("", "IDC JDC CKT MET RDC LDC", Known("IDC JDC RDC", "CKT MET LDC")),
}
"""The further lines of records that have several."""


class Field(NamedTuple):
    name: str
    default: str
    only_if_quoted: bool


@cache
def fields_of(kind: str, version: int) -> tuple[Field, ...]:
    """Return the fields of a kind of line in one version."""
    found = []
    for name, optional, default, first, dash, last in _FIELD.findall((SECTIONS | PARTS)[kind].fields):
        if not first or int(first) <= version <= int(last or (VERSIONS[-1] if dash else first)):
            found.append(Field(name, default, bool(optional)))
    return tuple(found)
