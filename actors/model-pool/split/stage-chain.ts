import type { StageBackend } from '#actors/device/models/stage.protocol.ts';

export interface DeviceBackend extends StageBackend {
  readonly device: string;
}

/** Consecutive layers that are to be divided among machines. */
export interface LayerSpan {
  /** The permitted boundaries in ascending order, including the first layer and the end. */
  readonly cuts: readonly number[];
  /** No stage may have one of these numbers of layers. */
  readonly excludedLengths: readonly number[];
  /** The memory of a stage with the layers from `from` up to `to`. It grows with the range. */
  readonly bytesOf: (from: number, to: number) => number;
  /** The bytes of weights that these layers read for one token. */
  readonly readBytesOf: (from: number, to: number) => number;
}

/** One stage of a chain: a machine's back end and its layers. */
export interface Link {
  readonly backend: DeviceBackend;
  readonly from: number;
  readonly to: number;
}

/** A machine replaces another only if the estimate improves by this factor, so that noise in measurements does not change plans. */
const MIN_SPEEDUP = 1.1;

/** Divides a span among exactly `count` different machines, in pipeline order. Null if they cannot hold it. */
export function chainOf(span: LayerSpan, backends: readonly DeviceBackend[], count: number): Link[] | null {
  const largest = largestChain(span, backends, count);
  return largest && (assignLayers(span, withFasterBackends(span, largest, backends)) ?? assignLayers(span, largest));
}

function largestChain(span: LayerSpan, backends: readonly DeviceBackend[], count: number): DeviceBackend[] | null {
  const bySize = backends.toSorted((a, b) => b.freeBytes - a.freeBytes || byDevice(a, b));
  const machines = [...Map.groupBy(bySize, ({ device }) => device).values()].flatMap((own) => own.slice(0, 1));
  if (machines.length < count || span.cuts.length <= count) return null;
  // The order is by id and not by free memory, so that the same machines get the same layers again and download nothing.
  const chosen = machines.slice(0, count).sort(byDevice);
  for (const last of chosen.toReversed()) {
    const chain = [...chosen.filter((backend) => backend !== last), last];
    if (canHold(span, chain)) return chain;
  }
  return null;
}

/** Whether the chain holds the span, if each machine from the last one on takes all that it can. */
function canHold({ cuts, bytesOf }: LayerSpan, chain: readonly DeviceBackend[]): boolean {
  let end = cuts.length - 1;
  for (const [at, { freeBytes }] of [...chain.entries()].reverse()) {
    let start = end;
    while (start > at && bytesOf(cuts[start - 1] ?? 0, cuts[end] ?? 0) <= freeBytes) start -= 1;
    if (start === end) return false;
    end = start;
  }
  return end === 0;
}

function withFasterBackends(
  span: LayerSpan,
  given: readonly DeviceBackend[],
  backends: readonly DeviceBackend[],
): readonly DeviceBackend[] {
  const bytes = span.bytesOf(span.cuts[0] ?? 0, span.cuts.at(-1) ?? 0);
  let chain = given;
  for (const backend of backends.toSorted((a, b) => b.bytesPerSecond - a.bytesPerSecond || byDevice(a, b))) {
    const own = chain.filter(({ device }) => device === backend.device);
    const replaceable = own.length > 0 ? own : chain.toSorted((a, b) => a.bytesPerSecond - b.bytesPerSecond);
    for (const old of replaceable.filter(({ bytesPerSecond }) => bytesPerSecond * MIN_SPEEDUP < backend.bytesPerSecond)) {
      const changed = chain.with(chain.indexOf(old), backend);
      if (roughSeconds(bytes, changed) >= roughSeconds(bytes, chain) || !canHold(span, changed)) continue;
      chain = changed;
      break;
    }
  }
  return chain;
}

/** The time per token if the fastest machines are filled first, and each machine reads another 1% of the bytes. */
function roughSeconds(bytes: number, chain: readonly DeviceBackend[]): number {
  let rest = bytes;
  let seconds = 0;
  for (const { freeBytes, bytesPerSecond } of chain.toSorted((a, b) => b.bytesPerSecond - a.bytesPerSecond)) {
    const taken = Math.min(rest, freeBytes);
    rest -= taken;
    seconds += (taken + bytes / 100) / bytesPerSecond;
  }
  return seconds;
}

/**
 * Chooses the cuts by dynamic programming. One stream waits for the sum of the stages' times, and concurrent streams for the slowest stage.
 * The cost is therefore each time plus its square: much faster machines are filled first, and equal machines get equal shares.
 */
function assignLayers({ cuts, excludedLengths, bytesOf, readBytesOf }: LayerSpan, chain: readonly DeviceBackend[]): Link[] | null {
  const [first = 0] = cuts;
  const last = cuts.at(-1) ?? 0;
  const unit = Math.max(1, readBytesOf(first, last)) / Math.max(...chain.map(({ bytesPerSecond }) => bytesPerSecond));
  /** The cheapest links so far, by the layer at which they end. */
  let best = new Map([[first, { cost: 0, links: [] as Link[] }]]);
  for (const backend of chain) {
    const next: typeof best = new Map();
    for (const [from, before] of best) {
      for (const to of cuts.slice(cuts.indexOf(from) + 1)) {
        if (bytesOf(from, to) > backend.freeBytes) break;
        if (excludedLengths.includes(to - from)) continue;
        const time = readBytesOf(from, to) / backend.bytesPerSecond / unit;
        const cost = before.cost + time + time ** 2;
        if (cost < (next.get(to)?.cost ?? Infinity)) next.set(to, { cost, links: [...before.links, { backend, from, to }] });
      }
    }
    best = next;
  }
  return best.get(last)?.links ?? null;
}

function byDevice(a: DeviceBackend, b: DeviceBackend): number {
  return a.device < b.device ? -1 : Number(a.device > b.device);
}
