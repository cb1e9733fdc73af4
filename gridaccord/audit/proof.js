// Checks proof files with the browser's own cryptography (WebCrypto). gridaccord/web/README.md specifies every byte.
// Bytes are Uint8Array, and all numbers of a proof are BigInt. A failed check throws Proof.Invalid.

const Proof = (() => {
  const FORMAT = "gridaccord-proof-1", OLD_FORMAT = "gridaccord-ledger-2-proof-1", FILE_MAX = 4 * 2 ** 20;
  class Invalid extends Error {}
  function need(condition, problem) {
    if (!condition) throw new Invalid(problem);
  }

  // Bytes.

  const hex = (bytes) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
  function unhex(text) {
    need(typeof text === "string" && text.length % 2 === 0 && !/[^0-9a-f]/i.test(text), "file: bytes must be hexadecimal");
    return Uint8Array.from({ length: text.length / 2 }, (_, at) => parseInt(text.substr(2 * at, 2), 16));
  }
  const utf8 = (bytes) => new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
  // Join bytes, lists of bytes and texts.
  function join(...given) {
    const parts = given.map((part) => (typeof part === "string" ? new TextEncoder().encode(part) : part));
    const whole = new Uint8Array(parts.reduce((size, part) => size + part.length, 0));
    parts.reduce((at, part) => (whole.set(part, at), at + part.length), 0);
    return whole;
  }
  function uint(value, size) {
    need(BigInt.asUintN(8 * size, BigInt(value)) === BigInt(value), "file: a number is out of range");
    return unhex(BigInt(value).toString(16).padStart(2 * size, "0"));
  }
  const sized = (value) => join(uint(join(value).length, 2), value);
  const same = (one, other) => one.length === other.length && one.every((byte, at) => byte === other[at]);
  const digest = async (...parts) => new Uint8Array(await crypto.subtle.digest("SHA-256", join(...parts)));
  const abs = (value) => (value < 0n ? -value : value);

  // Records. u and i are integers of so many bytes, and a bare number is that many bytes. t is text, y is bytes, and
  // [...] is a list of such items.
  const HEADER = "version:u2 chain:32 epoch:u8 height:u8 timeMs:u8 parent:32 transactions:32 state:32 receipts:32 history:32 validators:32 nextValidators:32 payload:32";
  const READING = "_:16 meter:t start:i8 duration:u4 version:u4 _:8 register:i8";
  // Generated from the record classes by tools/generate_layouts.py.
  const layouts = {
    ACCOUNT: "balance:i8 limit:i8",
    CHARGE: "credited:i16 from_s:u8 energy_wh:i16",
    CONTRACT: "name:t payer:t payee:t resources:[t] start:u8 until:u8 formula:t values:[t,i8] covers:u4 offsets:[u8,i8] payerDeposit:i8 payeeDeposit:i8 notice:u4 baseline:u4 noticed:u8 bus:t from_bus:t payer_region:t payee_region:t currency:t pays:+t quantities:+[t,t] zone:+t ended:u8 closes_s:u8 owed:i16 since_s:u8 problem:t",
    CUSTOMER_ACCOUNT: "invoiced:i16 paid:i16",
    HOLDER: "supplier:t customer:t permission:u4",
    INTERVAL: "start:u8 duration:u4 run:u4",
    INVOICE: "number:u4 supplier:t customer:t month:t start:u8 until:u8 issued:u8 readings_height:u8 cancels:u4 replaces:u4 sender:t currency:t zone:t vatPpm:u4 vat:i8 total:i8 lines:[u1,t,t,t,i8,i8,i8,i8,+t,+ou4,+u8,+u8,+u1,+u4,+t,+i8,+t,+u4] days:[i8,i8,i8,i8,u1,+i8,+i8] taxes:+[u4,i8,i8] registers:+[t,i8,i8,i8,i8] paid:+i8 saved:+i8 untraded:+[u1,t,t,t,i8,i8,i8,i8,+t,+ou4,+u8,+u8,+u1,+u4,+t,+i8,+t,+u4]",
    LOST: "ppm:i8 day:u8",
    MATCHED: "used:i16 claimed:i16",
    PARAMETERS: "asset:t topology:32 stepper:t operator:t opens_s:u8 duration:u4 gate_closure_s:u4 billing_delay_s:u4 horizon:u4 imbalance_spread:i8",
    PAYMENT: "customer:t reference:t at:u8 amount:i8 is_instalment:+u1 id:+t target:+t period_s:+u8 returns:+t",
    PERMISSION: "_:1 reader:32 meter:t from:u8 until:u8 expires:u8 note:32 granted:u8 revoked:u8 reads:u4",
    POSITION: "power:i8 price:i8 owner:t available_w:i8 version:u4 energy:i8 estimated:u1 credited:i8 estimated_wh:i8 distrust_per_mille:u4 spread:i8 supplier:+t room_micro:+i8 is_forecast:+u1",
    RANGE: "leaves:[y] edges:[y,y]",
    READ: "at:u8 from:u8 until:u8",
    RECEIPT: "chain:32 height:u8 place:u4 transaction:32 code:t events:[t,y]",
    SETPOINT: "start:u8 duration:u4 run:u4 resource:t power:i8 price:i8 salt:16 reactive:+oi8",
  };
  const REASONS = {"deficit": 1, "loss refund": 2, "side payment": 3, "share of side payments": 4, "unopened offer": 5, "positions": 6, "reserve": 7, "surplus": 8, "adjustment": 9, "deficit of parent": 10, "surplus of parent": 11, "room": 12};
  // End of the generated part.
  const { ACCOUNT, CONTRACT, INTERVAL, INVOICE, LOST, MATCHED, PARAMETERS, POSITION, RANGE, RECEIPT, SETPOINT } = layouts;
  const REGION = "interval_region/";

  function record(data, layout) {
    let at = 0;
    function read(kind) {
      if (kind[0] === "[") {
        const items = [];
        for (let left = read("u4"); left > 0n; left--) items.push(readAll(kind.slice(1, -1).split(",")));
        return items;
      }
      if (kind[0] === "o") return read("u1") ? read(kind.slice(1)) : null;
      if (kind === "y") return read(String(read("u2")));
      if (kind === "t") return utf8(read("y"));
      const size = Number(kind.replace(/^[ui]/, "")), bytes = data.subarray(at, (at += size));
      need(bytes.length === size, "record: bytes are missing");
      return kind[0] === "u" ? BigInt(`0x${hex(bytes)}`) : kind[0] === "i" ? BigInt.asIntN(8 * size, BigInt(`0x${hex(bytes)}`)) : bytes;
    }
    // A kind with + is a field that a later release has added. A mark before the record says how many of them follow.
    function readAll(kinds) {
      const known = kinds.filter((kind) => kind[0] === "+").length;
      let count = known && same(data.subarray(at, at + 8), join([255, 255, 255], "added")) ? read("9")[8] : 0;
      need(count <= known, "record: it has fields of a later release");
      const absent = { t: "", o: null, "[": [], u: 0n, i: 0n };
      return kinds.map((kind) => (kind[0] !== "+" || count-- > 0 ? read(kind.replace(/^\+/, "")) : absent[kind[1]]));
    }
    const named = layout.split(" ").map((field) => field.split(":"));
    const fields = Object.fromEntries(readAll(named.map(([, kind]) => kind)).map((value, place) => [named[place][0], value]));
    need(at === data.length, "record: bytes are left over");
    return fields;
  }

  function protobuf(data) {
    let at = 0;
    const fields = {}, varint = () => { const byte = BigInt(data[at++]); return byte < 128n ? byte : byte - 128n + 128n * varint(); };
    while (at < data.length) {
      const tag = varint(), value = varint();
      need((tag & 7n) === 0n || (tag & 7n) === 2n, "transaction: a field has an unknown type");
      fields[tag >> 3n] = tag & 7n ? data.subarray(at, (at += Number(value))) : BigInt.asUintN(64, value); // Nodes drop further bits.
    }
    return fields;
  }

  // The file.

  // Unlike JSON.parse, this keeps large numbers exact, and refuses fractions and repeated keys.
  function strictJson(text) {
    JSON.parse(text);
    const tokens = text.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{}]|[^\s,:[\]{}"]+/g), next = () => tokens.next().value[0];
    function value(token) {
      if (token !== "[" && token !== "{") return /^[-\d]/.test(token) ? BigInt(token) : JSON.parse(token);
      const items = [];
      for (let item = next(); item !== "]" && item !== "}"; item = next()) items.push(token === "[" ? value(item) : [value(item), value(next())]);
      need(token === "[" || new Map(items).size === items.length, "file: a key is repeated");
      return token === "[" ? items : Object.fromEntries(items);
    }
    return value(next());
  }

  const ofType = (type) => (value) => (need(typeof value === type, "file: a value has the wrong type"), value);
  const string = ofType("string"), integer = ofType("bigint");
  const list = (item) => (value) => (need(Array.isArray(value), "file: expected a list"), value.map((one) => item(one)));
  const object = (shape) => (value) => {
    const keys = Object.keys(shape);
    need(Object.keys(value).length === keys.length && keys.every((key) => Object.hasOwn(value, key)), `file: expected the keys ${keys.join(", ")}`);
    return Object.fromEntries(keys.map((key) => [key, shape[key](value[key])]));
  };
  const hashes = list(unhex), steps = list((step) => (need(Array.isArray(step) && step.length === 2, "path: a step is malformed"), [step[0], unhex(step[1])]));
  const fileOf = (isOld) => object({
    format: string, statement: string, kind: string, subject: list(string),
    chain: object({ name: string, epoch_length: integer, validators: hashes, document: unhex, ...(isOld ? { genesis: unhex } : {}) }),
    finality: object({
      new_validators: list(object({ header: unhex, certificate: unhex, validators: hashes })),
      certificate: unhex, certified: unhex, history: hashes, header: unhex,
    }),
    entries: list(object({ key: unhex, value: unhex, salt: unhex, bits: list(integer), siblings: hashes })),
    outcome: (value) => (value === null ? null : object({ receipt: unhex, path: steps, content: unhex, content_path: steps })(value)),
  });

  function checkpointOf(text) {
    const form = /^gridaccord\/([0-9a-f]{64}) \d+ \S{44} validators ([0-9a-f]{64}) in epoch (\d{1,19}) at (\S{20})$/;
    const found = form.exec(text.trim().split(/\s+/).join(" "));
    need(found, "checkpoint: give a file that `gridaccord checkpoint` wrote");
    return { chain: found[1], validators: found[2], epoch: BigInt(found[3]), time: found[4] };
  }

  // Finality.

  async function chainId(chain) {
    if (!chain.genesis) {
      return digest("gridaccord/chain1", sized(chain.name), uint(chain.epoch_length, 8), uint(chain.validators.length, 4), ...chain.validators, chain.document);
    }
    const genesis = strictJson(utf8(chain.genesis)), id = await digest(chain.genesis);
    const keys = genesis.validators.map((one) => one.public_key.toLowerCase()).join() === chain.validators.map(hex).join();
    need(keys && genesis.name === chain.name && genesis.epoch_length === chain.epoch_length && same(id, chain.document), "chain: another genesis");
    return id;
  }

  const headerOf = async (data) => ({ ...record(data, HEADER), digest: await digest("gridaccord/consensus/v1/header", data) });
  function rootOf(keys) {
    const distinct = new Set(keys.map(hex)).size === keys.length;
    need(distinct && keys.length > 0 && keys.length <= 1024 && keys.every((key) => key.length === 32), "finality: malformed validators");
    return digest("gridaccord/consensus/v1/validators", uint(keys.length, 2), ...keys);
  }

  // Return a header, if a quorum of these validators has finalized it.
  async function certified(data, certificate, keys, chain) {
    const header = await headerOf(data), count = keys.length, views = certificate.subarray(42, 58), start = 92 + Math.ceil(count / 8);
    need(same(header.chain, chain.id) && same(header.validators, await rootOf(keys)), "finality: another chain or other validators");
    const place = header.height - header.epoch * chain.epoch_length, vote = join(chain.id, uint(header.epoch, 8), views, header.digest);
    need(place > 0n && place <= chain.epoch_length, "finality: wrong epoch");
    need(same(certificate.subarray(0, 92), join([1, 3], vote, uint(count, 2))), "finality: the certificate is for another vote");
    const signers = [...Array(8 * (start - 92)).keys()].filter((index) => (certificate[92 + (index >> 3)] >> index % 8) & 1);
    const isWhole = hex(views.subarray(8)) < hex(views.subarray(0, 8)) && signers.at(-1) < count && certificate.length === start + 64 * signers.length;
    need(isWhole && signers.length >= count - Math.floor((count - 1) / 3), "finality: the certificate has no quorum");
    const message = join("gridaccord/consensus/v1/finalize".padEnd(40, "\0"), vote);
    for (const [at, index] of signers.entries()) {
      const key = await crypto.subtle.importKey("raw", keys[index], "Ed25519", false, ["verify"]);
      const signature = certificate.subarray(start + 64 * at, start + 64 * at + 64);
      need(await crypto.subtle.verify("Ed25519", key, signature, message), `finality: the signature of validator ${index} is not valid`);
    }
    return { ...header, signed: signers.length, seats: count };
  }

  async function climb(leaf, path) {
    let current = await digest([0], leaf);
    for (const [side, sibling] of path) {
      need((side === "left" || side === "right") && sibling.length === 32, "path: a step is malformed");
      current = await (side === "left" ? digest([1], sibling, current) : digest([1], current, sibling));
    }
    return current;
  }

  // Return the readings of the range that a proven receipt has as its content.
  async function readings({ events, content, content_path }) {
    const { leaves, edges } = record(content, RANGE), event = events.find(([name]) => name === "readings_committed");
    let nodes = await Promise.all(leaves.map(([leaf]) => digest([0], leaf)));
    for (const [left, right] of edges) {
      const level = [left, ...nodes, right].filter((node) => node.length);
      need(level.length > 1 && level.every((node) => node.length === 32), "content: its range is malformed");
      nodes = await Promise.all(level.flatMap((node, at) => (at % 2 ? [] : [level[at + 1] ? digest([1], node, level[at + 1]) : node])));
    }
    need(leaves.length && !content_path.length && nodes.length === 1 && same(nodes[0], event[1]), "content: its range does not lead to the receipt's root");
    return leaves.map(([leaf]) => record(leaf, READING));
  }

  async function merkleRoot(leaves) {
    if (leaves.length < 2) return leaves.length ? digest([0], leaves[0]) : digest();
    const half = 2 ** (31 - Math.clz32(leaves.length - 1));
    return digest([1], await merkleRoot(leaves.slice(0, half)), await merkleRoot(leaves.slice(half)));
  }

  async function finalHeaders(chain, finality, checkpoint) {
    let keys = chain.validators, epoch = 0n;
    const changes = [];
    for (const change of finality.new_validators) {
      const end = await certified(change.header, change.certificate, keys, chain);
      need(end.epoch >= epoch && end.height === (end.epoch + 1n) * chain.epoch_length, "finality: misplaced change");
      need(!same(end.validators, end.nextValidators) && same(end.nextValidators, await rootOf(change.validators)), "finality: wrong new validators");
      [keys, epoch] = [change.validators, end.epoch + 1n];
      changes.push(end);
    }
    const last = await certified(finality.certified, finality.certificate, keys, chain), header = await headerOf(finality.header);
    need(last.epoch >= epoch, "finality: the certificate is older than the last change of validators");
    if (checkpoint) {
      need(checkpoint.chain === hex(chain.id), "checkpoint: it belongs to another chain");
      const signed = [last, ...changes.filter((one) => one.epoch >= checkpoint.epoch)];
      need(signed.some((one) => hex(one.validators) === checkpoint.validators), "checkpoint: its validators have not signed this proof, so the proof is forged or outdated");
    }
    if (!same(header.digest, last.digest) || finality.history.length) {
      const sides = [];
      for (let place = header.height, end = last.height - 1n; end > 0n; place >>= 1n, end >>= 1n) {
        if ((place ^ 1n) <= end) sides.push(place & 1n ? "left" : "right");
      }
      need(header.height < last.height && sides.length === finality.history.length, "history: the path has the wrong length");
      need(same(await climb(header.digest, sides.map((side, at) => [side, finality.history[at]])), last.history), "history: wrong root");
    }
    return { header, last };
  }

  async function checkEntry({ key, value, salt, bits, siblings }, root, saltSize) {
    const ascends = bits.every((bit, at) => bit > (bits[at - 1] ?? -1n) && bit <= 1152n);
    need(ascends && bits.length === siblings.length && salt.length === saltSize && siblings.every((one) => one.length === 32), "entry: malformed path");
    let current = await digest([2], sized(key), await digest(salt, value));
    for (let at = bits.length - 1; at >= 0; at--) {
      const bit = Number(bits[at]), place = Math.floor(bit / 9), isOne = place < key.length && ((key[place] + 256) >> (8 - (bit % 9))) & 1;
      current = await digest([3], uint(bit, 2), ...(isOne ? [siblings[at], current] : [current, siblings[at]]));
    }
    need(same(current, root), "entry: its path does not lead to the state's root");
  }

  // Sentences.

  const grouped = (digits) => digits.replace(/\B(?=(\d{3})+$)/g, ",");
  function decimal(millionths, places = 0) {
    const part = String(abs(millionths) % 1000000n).padStart(6, "0").replace(/0+$/, "").padEnd(places, "0");
    return grouped(String(abs(millionths) / 1000000n)) + (part && `.${part}`);
  }
  const money = (amount, asset) => `${amount < 0n ? "-" : ""}${decimal(amount, 2)} ${asset}`;
  const iso = (seconds) => `${new Date(Number(seconds) * 1000).toISOString().slice(0, 19)}+00:00`;
  const time = (seconds) => `${iso(seconds).slice(0, 19).replace(/:00$/, "")}Z`;
  function startOf(text) {
    const seconds = Date.parse(text) / 1000;
    need(Number.isInteger(seconds) && time(seconds) === text, "subject: write a time like 2030-01-31T06:00Z");
    return BigInt(seconds);
  }
  const during = (start, length) => `in the ${{ 900: "quarter of an hour", 1800: "half hour", 3600: "hour", 86400: "day" }[length] || `${length} s`} from ${time(start)}`;
  // A running sum of interval values begins far above any real register.
  const isSum = (wh) => wh >= 10n ** 15n, shownWh = (wh) => (isSum(wh) ? wh - 2n * 10n ** 15n : wh);
  const register = ({ register: wh, start, duration }) => `${isSum(wh) ? "a running sum of " : ""}${shownWh(wh) < 0n ? "-" : ""}${decimal(shownWh(wh))} MWh at ${time(start + duration)}`;

  // Round a positive number like printf does: from its exact binary value, and ties to even.
  function fixed(value, places) {
    const exact = BigInt(value.toFixed(100).replace(".", "")), unit = 10n ** BigInt(100 - places), twice = 2n * (exact % unit);
    const digits = String(exact / unit + (twice > unit || (twice === unit && (exact / unit) % 2n) ? 1n : 0n)).padStart(places + 1, "0");
    return [digits.slice(0, -places), digits.slice(-places)];
  }
  function general(value) {
    if (value && value < 1e-4) return value.toExponential(5).replace(/\.?0*e-/, "e-0");
    return fixed(value, 5 - Number(value.toExponential().split("e")[1])).join(".").replace(/\.?0*$/, "");
  }
  const UNPRINTABLE = /(?! )[\p{C}\p{Z}]/gu;
  function quoted(text) {
    const quote = text.includes("'") && !text.includes('"') ? '"' : "'";
    const escaped = text.replaceAll("\\", "\\\\").replaceAll(quote, `\\${quote}`).replace(UNPRINTABLE, (character) => {
      const code = character.codePointAt(0), [letter, size] = code < 0x100 ? ["x", 2] : code < 0x10000 ? ["u", 4] : ["U", 8];
      return { 9: "\\t", 10: "\\n", 13: "\\r" }[code] || `\\${letter}${code.toString(16).padStart(size, "0")}`;
    });
    return quote + escaped + quote;
  }

  function described(one) {
    const [meter, ...others] = one.resources.flat();
    const cents = (amount) => { const [whole, part] = fixed(Number(`${amount}e-6`), 2); return `${grouped(whole)}.${part}`; };
    return [
      `${one.name}: ${one.payer} pays ${one.payee}`,
      one.formula,
      one.values.map((pair) => pair.join(" ")).join(", "),
      `${iso(one.start)} to ${iso(one.until)}, meter ${meter}`,
      one.covers && `covers ${general(Number(one.covers) / 1e4)} % of the meter`,
      others.length && `uses the energy of ${others.join(", ")} as well`,
      one.baseline && `baseline: mean of the last ${one.baseline} days before ${iso(one.noticed)}`,
      ...["from_bus", "bus", "payer_region", "payee_region", "currency"].map((name) => one[name] && `${name}: ${one[name]}`),
      ...[[one.payer, one.payerDeposit], [one.payee, one.payeeDeposit]].map(([name, amount]) => amount && `${name} deposits ${cents(amount)}`),
      `notice: ${general(Number(one.notice) / 86400)} days`,
      one.ended < one.until && `it ended early, at ${time(one.ended)}`,
    ].filter(Boolean).join("; ");
  }

  // Invoices.

  const ITEMS = {
    1: "From the grid", 2: "From the community", 3: "Standing charge", 4: "To the community", 5: "To the grid",
    6: "Monthly charge", 7: "Peak power", 8: "Electricity used", 9: "Rounding",
    10: "Bought by contract", 11: "Sold by contract", 12: "Settled on your market account",
  };
  const PLACES_IN_DAY = [[1, 0], [2, 1], [4, 2], [5, 3], [10, 5], [11, 6]];
  const CHARGES = [1n, 2n, 3n, 6n, 7n, 8n, 10n];
  const MONTHS = "January February March April May June July August September October November December".split(" ");
  const added = (lines, field) => lines.reduce((before, line) => before + line[field], 0n);
  function kwh(wh, places = 3) {
    const digits = String((2n * abs(wh) * 10n ** BigInt(places) + 1000n) / 2000n).padStart(places + 1, "0");
    return `${wh < 0n ? "-" : ""}${grouped(digits.slice(0, -places))}.${digits.slice(-places)} kWh`;
  }

  // Return the function that writes the texts of a page. `words` translates English phrases; it cannot add, drop or reorder a number.
  function wording(words = new Map()) {
    const SLOT = /\{([a-z_]+)\}/g;
    const marks = { ".": words.get("decimal mark") ?? ".", ",": words.get("thousands mark") ?? "," };
    need(/^[.,]$/.test(marks["."]) && /^[,.'\u2019 \xa0\u202f]?$/.test(marks[","]) && marks["."] !== marks[","], "page: give two different, usual marks for decimals and thousands");
    for (const [phrase, text] of words) {
      const isDate = phrase.includes("{year}");
      const slots = (source) => String(isDate ? source.match(SLOT)?.sort() : source.match(SLOT));
      const hasNumber = /\p{Nd}/u.test(text) || (!isDate && /[-.,\u2010-\u2015\u2212]\{/.test(text));
      need(slots(phrase) === slots(text.replaceAll("{mm}", "{month}").replaceAll("{dd}", "{day}")) && !hasNumber, `page: its words for '${phrase}' must keep each {...}, and add no number`);
    }
    const say = (phrase, values) => (words.get(phrase) ?? phrase).replace(SLOT, (_, name) => values[name]);
    const ofMonth = (year, month) => ({ year, month: say(MONTHS[month - 1]), mm: String(month).padStart(2, "0") });
    say.number = (english) => english.replace(/[.,]/g, (mark) => marks[mark]);
    say.money = (amount, asset) => say.number(money(amount, "")) + asset;
    say.kwh = (wh, places) => say.number(kwh(wh, places));
    say.month = (year, month) => say("{month} {year}", ofMonth(year, month));
    say.period = (name) => {
      const [year, part] = name.split("-");
      if (part?.startsWith("Q")) return say("Q{quarter} {year}", { quarter: part.slice(1), year });
      return part ? say.month(year, part) : year;
    };
    say.percent = (ppm) => `${say.number(decimal(ppm * 100n))} %`;
    say.months = (ppm) => {
      const count = decimal(((abs(ppm) + 50n) / 100n) * 100n);
      return `${ppm < 0n ? "-" : ""}${say.number(count)} ${say(count === "1" ? "month" : "months")}`;
    };
    say.date = (seconds, timeZone) => {
      const [day, month, year] = new Intl.DateTimeFormat("en-GB", { timeZone }).format(Number(seconds) * 1000).split("/").map(Number);
      return say("{day} {month} {year}", { day, dd: String(day).padStart(2, "0"), ...ofMonth(year, month) });
    };
    say.names = (text) => text.replace(/[A-Za-z]+/g, (word) => say(word));
    return say;
  }

  // Return the texts that the page of an invoice takes from the chain, by their names. It need not show the empty ones.
  function figures(one, say = wording()) {
    const cash = (amount) => say.money(amount, one.currency);
    const dayOf = (seconds) => say.date(seconds, one.zone);
    const days = (from, until) => say("{first} to {last}", { first: dayOf(from), last: dayOf(until - 1n) });
    const due = one.total - one.paid;
    const hasTaxes = one.taxes.length > 0;
    const relation = one.cancels ? say("This credit note cancels invoice {number}.", { number: one.cancels }) : "";
    const found = {
      title: `${say(one.cancels ? "Credit note" : "Invoice")} ${one.number}`, customer: one.customer,
      sender: one.sender.replaceAll("\nVAT ID ", () => `\n${say("VAT ID")} `),
      iban: (due > 0n && !one.cancels && /\nIBAN ([^\n]+)$/.exec(one.sender)?.[1]) || "",
      relation: one.replaces ? say("This invoice replaces invoice {number}.", { number: one.replaces }) : relation,
      month: say.period(one.month), period: days(one.start, one.until), issued: dayOf(one.issued),
      meters: [...new Set(one.lines.filter(([item]) => item !== 9n).map((line) => line[1]))].join(", "),
      charges: cash(added(one.lines.filter(([item]) => CHARGES.includes(item)), 7)), total: cash(one.total), paid: one.paid ? cash(one.paid) : "",
      vat_rate: hasTaxes ? "" : say.percent(one.vatPpm), vat: hasTaxes ? "" : cash(one.vat),
      saved: one.saved ? say(`Compared with your tariff, trading has ${one.saved > 0n ? "saved" : "cost"} you {amount}.`, { amount: cash(abs(one.saved)) }) : "",
      verdict: say(due < 0n ? "Credit to you" : one.cancels ? "Credit withdrawn" : "To pay"), due: cash(abs(due)),
    };
    const add = (prefix, texts) => { for (const name in texts) found[`${prefix}.${name}`] = texts[name]; };
    one.taxes.forEach(([vatPpm, net, vat], place) => add(`tax.${place}`, { rate: say.percent(vatPpm), net: cash(net), vat: cash(vat) }));
    one.lines.forEach(([item, meter, terms, when, quantity, estimated, price, amount, name, vatPpm, from, until, isMean, monthPpm, working], place) => {
      const hasTimes = one.lines.some((other) => other[0] === item && other[1] === meter && other[2] === terms && other[8] === name && other[3]);
      const isFixedSale = item > 9n && quantity && !isMean;
      const about = [
        isFixedSale ? terms : `${say(item === 2n || item === 4n ? "Community" : item > 9n ? "Contract" : "Tariff")} ${terms}`, say.names(when) || (hasTimes && say("other times")),
        isMean && say("mean price"), item === 7n && say.months(monthPpm), meter !== found.meters && `${say("meter")} ${meter}`,
      ];
      const [counted, unit] = {
        3: [`${quantity} ${say(abs(quantity) === 1n ? "day" : "days")}`, say("day")],
        6: [say.months(quantity), say("month")],
        7: [say.kwh(quantity).slice(0, -1), "kW"],
      }[item] ?? [say.kwh(quantity), "kWh"];
      const details = {
        terms: about.filter(Boolean).join(", "), quantity: counted, price: `${cash(price)}/${unit}`,
        estimated: estimated ? `${say.kwh(estimated)} ${say("estimated")}` : "",
        vat: hasTaxes ? say.percent(vatPpm ?? (CHARGES.includes(item) ? one.vatPpm : 0n)) : "",
      };
      if (working) Object.assign(details, { terms: `${details.terms}: ${say.number(working)}` }, item === 6n && { quantity: "", price: "" });
      const isFee = (item === 10n || item === 11n) && !quantity;
      if (isFee || item === 9n || item === 12n) for (const detail in details) details[detail] = "";
      add(place, { item: isFee ? `${say("Contract")} ${terms}` : name || say(ITEMS[item]), amount: cash(amount), dates: until ? days(from, until) : "", ...details });
    });
    if (one.cancels) return found;
    one.registers.forEach(([device, firstAt, firstWh, lastAt, lastWh], place) => {
      const [, meter, direction, part] = /^(.+)\.(withdrawn|injected|in:|ex:)\.?([^.]*)$/.exec(device);
      const name = `${meter}, ${say(["withdrawn", "in:"].includes(direction) ? "import" : "export")} ${say.names(part)}`.trim();
      add(`register.${place}`, { name, first_day: dayOf(firstAt), first: say.kwh(firstWh), last_day: dayOf(lastAt), last: say.kwh(lastWh) });
    });
    const sums = new Map(PLACES_IN_DAY.map(([item, at]) => [item, added(one.days, at)]));
    const bought = sums.get(1) + sums.get(10), shared = sums.get(2);
    sums.forEach((wh, item) => { if (wh) found[`energy.${item}`] = say.kwh(wh, 1); });
    if (shared > 0n && bought >= 0n) found.share = `${((200n * shared) / (bought + shared) + 1n) / 2n} %`;
    one.days.forEach((day, place) => {
      const parts = PLACES_IN_DAY.flatMap(([item, at]) => (day[at] ? `${say.kwh(day[at])} ${say(ITEMS[item].toLowerCase())}` : []));
      found[`day.${place + 1}`] = `${say("Day")} ${place + 1}: ${parts.join(", ") || say("no energy")}${day[4] ? ` (${say("estimated")})` : ""}`;
    });
    return found;
  }

  function invoiceFact(one) {
    const shown = figures(one), sender = one.sender && ` (${one.sender.replaceAll("\n", ", ")})`;
    const lines = one.lines.map((line, place) => {
      const [item, terms, quantity, estimated, price, amount] = ["item", "terms", "quantity", "estimated", "price", "amount"].map((name) => shown[`${place}.${name}`]);
      const dates = line[11] ? `, ${time(line[10])} to ${time(line[11])}` : "";
      const priced = price && ` ${quantity}${estimated && ` (${estimated})`} at ${price}`;
      const details = terms && ` (${terms}${dates})${priced}`;
      return `${item}${details}: ${amount}; `;
    });
    const taxes = one.taxes.map((_, place) => `VAT of ${shown[`tax.${place}.rate`]} on ${shown[`tax.${place}.net`]}: ${shown[`tax.${place}.vat`]}`);
    const vat = taxes.join("; ") || `VAT of ${shown.vat_rate}: ${shown.vat}`;
    const head = `${shown.title} of ${one.supplier}${sender} for customer ${one.customer}, ${shown.month}.${shown.relation && ` ${shown.relation}`}`;
    return `${head} ${lines.join("")}${vat}; total ${shown.total}${shown.paid && `; already paid ${shown.paid}`}`;
  }

  // Each kind of proof derives its sentence. `get` reads an entry, and `receipt` returns the proven receipt.
  function sentences({ get, has, receipt, isOld }) {
    function interval(when) {
      const rules = get([REGION, "parameters"], isOld ? "asset:t _:32 _:t _:8 duration:u4 _:16" : PARAMETERS), start = startOf(when);
      return { at: join(uint(start, 8), uint(rules.duration, 4), uint(1, 4)), period: during(start, rules.duration), asset: rules.asset };
    }
    function score(entry) {
      let { ppm, day } = get([REGION, "lost/", entry], LOST);
      for (const today = get([REGION, "gate"], INTERVAL).start / 86400n; day < today && ppm; day++) ppm = (ppm * 9n) / 10n;
      return `had a score of ${ppm > 1000000n ? 0 : 1000n - ppm / 1000n} out of 1000`;
    }
    function matched(owner, key, period) {
      const { used, claimed } = get([...key, owner], MATCHED), part = claimed < used ? claimed : used, share = (part * 1000n) / used;
      return `${owner} covered ${decimal(part)} of ${decimal(used)} MWh (${share / 10n}.${share % 10n} %) with time-matched certificates ${period}`;
    }
    function leaf(kind, from, layout) {
      const { events, root, content } = receipt(), event = events.find(([name]) => name === kind);
      need(event && same(event[1].subarray(from, from + 32), root), "content: its path does not lead to the receipt's root");
      return record(content, layout);
    }
    const ofBothFormats = {
      account(owner, asset) {
        const key = [owner, [0], asset];
        const owed = !isOld && has([REGION, "owed/", ...key]) ? get([REGION, "owed/", ...key], "owed:i16").owed : 0n;
        const facts = [];
        if (!owed || has(["account/", ...key])) {
          const { balance, limit } = get(["account/", ...key], ACCOUNT);
          facts.push(`a balance of ${money(balance, asset)}`);
          if (limit) facts.push(`a credit limit of ${money(limit, asset)}`);
        }
        if (owed) facts.push(owed < 0n ? `unpaid bills of ${money(-owed, asset)}` : `unpaid earnings of ${money(owed, asset)}`);
        return `the account of ${owner} had ${facts.join(" and ")}`;
      },
      bill(resource, when) {
        const { at, period, asset } = interval(when);
        const one = get([REGION, "schedule/", at, resource], isOld ? "_:16 version:u4 energy:i8 estimated:u1 credited:i8" : POSITION);
        need(one.version, "entries: there is a schedule, but no bill");
        const { owner } = isOld ? get([REGION, "resource/", resource], "_:t owner:t") : one;
        const paid = `${one.credited > 0n ? "paid" : "billed"} ${money(abs(one.credited), asset)}`;
        const estimated = one.estimated ? " (estimated, because readings are missing or suspected)" : "";
        const supplied = one.supplier ? `, on the account of ${one.supplier},` : "";
        return `${resource} of ${owner}${supplied} was ${paid} for ${one.energy < 0n ? "withdrawing" : "injecting"} ${decimal(one.energy)} MWh${estimated} ${period}`;
      },
      async transaction(number) {
        const one = receipt(), signed = hex(await digest("gridaccord/sign1", one.chain, uint(1, 4), one.content));
        need(number === signed && signed === hex(one.transaction) && !one.content_path.length, "transaction: it does not match the receipt");
        const fields = protobuf(one.content), about = `the transaction ${number} of ${utf8(fields[1])}, ${utf8(fields[4])}`;
        if (one.code) return `${about}, was REFUSED and had no effect: ${one.code}`;
        const transfer = utf8(fields[4]) === "transfer" && protobuf(fields[5]);
        return `${about}${transfer ? ` of ${money(transfer[3] ?? 0n, utf8(transfer[2]))} to ${utf8(transfer[1])}` : ""}, was carried out`;
      },
      reading(meter, when) {
        const one = leaf("readings_committed", 0, READING);
        need(one.meter === meter && one.start === startOf(when), "subject: another reading");
        return `meter ${meter} showed ${register(one)}${one.version ? ` (correction ${one.version})` : ""}`;
      },
    };
    return isOld ? ofBothFormats : {
      ...ofBothFormats,
      score: (owner) => `${owner} ${score(owner)}`,
      resource_score: (resource) => `the resource ${resource} ${score(`resource/${resource}`)}`,
      contract: (number) => `this contract was agreed: ${described(get(["contracts/contract/", unhex(number)], CONTRACT))}`,
      payment(number, when) {
        const { at, period, asset } = interval(when), one = get(["contracts/contract/", unhex(number)], CONTRACT);
        const { amount } = get(["contracts/paid/", at, unhex(number)], "amount:i8"), [payer, payee] = amount > 0n ? [one.payer, one.payee] : [one.payee, one.payer];
        return `${payer} paid ${payee} ${money(abs(amount), asset)} under the contract ${quoted(one.name)} ${period}`;
      },
      invoice(supplier, customer, number) {
        const one = get(["supply/invoice/", supplier, [0], customer, [0], uint(number, 4)], INVOICE);
        need(number === String(one.number), "subject: write the number in plain digits");
        return invoiceFact(one);
      },
      defaults: (owner) => `${owner} had defaulted on ${get(["reputation/", owner, "\0defaults"], "count:u8").count} of its contracts`,
      matching(owner, when) {
        const { at, period } = interval(when);
        return matched(owner, ["origin/matched/", at], period);
      },
      matching_score(owner, month) {
        startOf(`${month}-01T00:00Z`);
        return matched(owner, ["origin/month/", uint(month.slice(0, 4) * 12 + (month.slice(5) - 1), 4)], `in the month ${month} (UTC)`);
      },
      async readings(meter, when, lastWhen) {
        const series = await readings(receipt()), ends = [series[0], series.at(-1)];
        need(series.every((one) => one.meter === meter) && ends[0].start === startOf(when) && ends[1].start === startOf(lastWhen), "subject: other readings");
        return `meter ${meter} showed a series of ${series.length} from ${register(ends[0])} to ${register(ends[1])}`;
      },
      instruction(resource, when) {
        const one = leaf("dispatch", 16, SETPOINT);
        need(one.resource === resource && one.start === startOf(when) && one.run === 1n, "subject: another instruction");
        const reactive = one.reactive === null ? "" : ` and ${one.reactive < 0n ? "absorb" : "supply"} ${decimal(one.reactive)} Mvar`;
        return `${resource} was instructed to ${one.power < 0n ? "withdraw" : "inject"} ${decimal(one.power)} MW${reactive} ${during(one.start, one.duration)}`;
      },
    };
  }

  // Return the sentence that proven evidence gives for a kind and subject, and the entries that the sentence needs.
  async function sentence(shown, kind, subject) {
    const needed = new Set();
    function get(key, layout) {
      const wanted = join(...key), entry = shown.entries.find((one) => same(one.key, wanted));
      need(entry && !shown.outcome, "entries: the file lacks an entry that its statement needs");
      needed.add(entry);
      return record(entry.value, layout);
    }
    const receipt = () => (need(shown.outcome, "outcome: the file has no receipt"), shown.receipt);
    const has = (key) => shown.entries.some((entry) => same(entry.key, join(...key)));
    const kinds = sentences({ get, has, receipt, isOld: shown.format === OLD_FORMAT });
    need(Object.hasOwn(kinds, kind) && kinds[kind].length === subject.length, "kind: unknown, or with the wrong subject");
    const block = `height ${shown.header.height}, ${iso(shown.header.timeMs / 1000n).slice(0, 19).replace("T", " ")} UTC`;
    const text = `${await kinds[kind](...subject)}, on chain ${shown.chain.name} (id ${hex(shown.chain.id)}) at ${block}`;
    return { text: text.replace(UNPRINTABLE, "?"), needed };
  }

  // Check that the entries or the receipt of a file are in a final block. `trusted` maps a chain's id to its checkpoint.
  async function evidence(text, trusted) {
    const given = strictJson(text), isOld = given.format === OLD_FORMAT;
    need(isOld || given.format === FORMAT, `file: the format is not ${FORMAT}`);
    const proof = fileOf(isOld)(given), { outcome } = proof;
    proof.chain.id = await chainId(proof.chain);
    const checkpoint = trusted(hex(proof.chain.id)), { header, last } = await finalHeaders(proof.chain, proof.finality, checkpoint);
    await Promise.all(proof.entries.map((entry) => checkEntry(entry, header.state, isOld ? 0 : 16)));
    if (!outcome) return { ...proof, header, last, checkpoint };
    need(same(await climb(outcome.receipt, outcome.path), header.receipts), "receipt: its path does not lead to the root");
    const receipt = { ...outcome, ...record(outcome.receipt, RECEIPT), root: await climb(outcome.content, outcome.content_path) };
    need(same(receipt.chain, header.chain) && receipt.height === header.height, "receipt: it belongs to another block");
    return { ...proof, header, last, checkpoint, receipt };
  }

  // Check the bytes of a proof file, and return its evidence.
  async function verify(bytes, trusted) {
    need(bytes.length <= FILE_MAX, "file: a proof has at most 4 MiB");
    const shown = await evidence(utf8(bytes), trusted), { text, needed } = await sentence(shown, shown.kind, shown.subject);
    need(needed.size === shown.entries.length, "entries: the file shows more than its statement needs");
    need(text === shown.statement, `statement: the file proves something else: ${text}`);
    return shown;
  }

  // Check the proof in the page of an invoice, which is a Document, and that the page shows the figures of this proof.
  async function verifyPage(page, trusted) {
    const shown = await verify(join(page.getElementById("proof").textContent), trusted);
    need(shown.kind === "invoice", "page: its proof is not that of an invoice");
    const say = wording(new Map(JSON.parse(page.getElementById("words")?.textContent ?? "[]")));
    const wanted = new Map(Object.entries(figures(record(shown.entries[0].value, INVOICE), say))), parts = [...page.querySelectorAll("[data-figure]")];
    const words = (text) => text?.split(/[ \t\r\n]+/).filter(Boolean).join(" ");
    for (const { dataset: { figure }, textContent, childElementCount } of parts) {
      need(!childElementCount && words(textContent) === words(wanted.get(figure)), `page: its figure '${figure}' should be '${wanted.get(figure)}'`);
    }
    wanted.delete("iban"); // The sender shows it too, so a page for a direct debit may lack it.
    for (const [name, text] of wanted) need(!text || parts.some((part) => part.dataset.figure === name), `page: it lacks the figure '${name}'`);
    return shown;
  }

  // Return the text of a proof file that has only the evidence for one fact.
  async function write(shown, kind, subject) {
    const { text, needed } = await sentence(shown, kind, subject), { id, ...chain } = shown.chain;
    const file = { format: shown.format, statement: text, kind, subject, chain, finality: shown.finality, entries: [...needed], outcome: shown.outcome };
    const plain = (_, value) => (value instanceof Uint8Array ? hex(value) : typeof value === "bigint" ? `\0${value}` : value);
    return `${JSON.stringify(file, plain, 1).replace(/"\\u0000(\d+)"/g, "$1")}\n`;
  }

  // Malformed input fails somewhere with a built-in error. A browser without Ed25519 must not blame the proof for that.
  const guarded = (check) => async (...given) => {
    try {
      await crypto.subtle.importKey("raw", unhex("58".padEnd(64, "6")), "Ed25519", false, ["verify"]);
    } catch {
      throw new Error("This browser cannot check signatures here. Use a current browser, and an address with https or localhost.");
    }
    return check(...given).catch((error) => { throw error instanceof Invalid ? error : new Invalid("file: it is damaged, or it is not a proof"); });
  };

  return {
    Invalid, need, FILE_MAX, verify: guarded(verify), evidence: guarded(evidence), write: guarded(write), readings: guarded(readings),
    verifyPage: guarded(verifyPage), checkpointOf, merkleRoot, figures, money, digest, isSum, shownWh,
    record, layouts, REASONS, hex, unhex, utf8, join, uint, sized, same, abs, time,
  };
})();
