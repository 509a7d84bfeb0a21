import type { MapDevice } from '#contract/api/cluster-map.ts';

/** The geometry of the cluster map, in CSS pixels. A slot is a device's position in the order in which the map is read. */

export const NO_SITE = 'No site';
export const LABEL_HEIGHT = 24;
const MAX_GROUPS = 60;
const MIN_BLOCK_WIDTH = 108;
const BLOCK_GAP = 14;
/** The distances from one cell to the next that the layout tries, the largest first. */
const PITCHES = [44, 32, 24, 18, 14, 11, 9, 7, 6] as const;

export interface SiteGroup {
  readonly label: string;
  /** Null for the group that holds the smallest sites. */
  readonly site: string | null;
  /** Indexes of its devices, by name. */
  readonly members: readonly number[];
}

export interface Block extends SiteGroup {
  /** The corner of its first cell; the label is above it. */
  readonly x: number;
  readonly y: number;
  readonly width: number;
  readonly columns: number;
  readonly firstSlot: number;
}

export interface MapLayout {
  readonly pitch: number;
  readonly side: number;
  readonly height: number;
  readonly blocks: readonly Block[];
  /** By slot: the device's index, and the corner of its cell. */
  readonly order: readonly number[];
  readonly corners: readonly (readonly [x: number, y: number])[];
}

const collator = new Intl.Collator('en', { numeric: true });

export const siteOf = (device: MapDevice): string => device[2] ?? NO_SITE;

/** All sites, the largest first. */
export function groupBySite(devices: readonly MapDevice[], isListed: (index: number) => boolean): SiteGroup[] {
  const sites = new Map<string, number[]>();
  for (const [index, device] of devices.entries()) {
    if (!isListed(index)) continue;
    const members = sites.get(siteOf(device)) ?? [];
    members.push(index);
    sites.set(siteOf(device), members);
  }
  const byName = (a: number, b: number): number => collator.compare(devices[a]?.[1] ?? '', devices[b]?.[1] ?? '');
  return Array.from(sites, ([site, members]) => ({ label: site, site, members: members.sort(byName) })).sort(
    (a, b) => b.members.length - a.members.length || collator.compare(a.label, b.label),
  );
}

/** Hundreds of labels would leave no space for cells. */
function mergeSmallest(groups: readonly SiteGroup[]): readonly SiteGroup[] {
  if (groups.length <= MAX_GROUPS) return groups;
  const rest = groups.slice(MAX_GROUPS - 1);
  return [
    ...groups.slice(0, MAX_GROUPS - 1),
    { label: `${rest.length} other sites`, site: null, members: rest.flatMap(({ members }) => members) },
  ];
}

/** Places blocks of about `rows` rows from left to right, and wraps them like words. */
function pack(groups: readonly SiteGroup[], width: number, pitch: number, rows: number): Pick<MapLayout, 'pitch' | 'height' | 'blocks'> {
  const blocks: Block[] = [];
  let x = 0;
  let top = 0;
  let height = 0;
  let firstSlot = 0;
  for (const group of groups) {
    const wanted = Math.max(Math.ceil(group.members.length / rows), Math.floor(MIN_BLOCK_WIDTH / pitch));
    const columns = Math.max(1, Math.min(wanted, Math.floor(width / pitch)));
    const blockWidth = Math.min(width, Math.max(MIN_BLOCK_WIDTH, columns * pitch));
    if (x > 0 && x + blockWidth > width) {
      x = 0;
      top = height + BLOCK_GAP / 2;
    }
    blocks.push({ ...group, x, y: top + LABEL_HEIGHT, width: blockWidth, columns, firstSlot });
    height = Math.max(height, top + LABEL_HEIGHT + Math.ceil(group.members.length / columns) * pitch);
    x += blockWidth + BLOCK_GAP;
    firstSlot += group.members.length;
  }
  return { pitch, height, blocks };
}

/** Uses the largest cells that fit into `maxHeight`. If none do, the map gets higher: a cell is always one device. */
export function layoutMap(sites: readonly SiteGroup[], width: number, maxHeight: number): MapLayout {
  const groups = mergeSmallest(sites);
  let best = pack(groups, width, PITCHES[0], 1);
  for (const pitch of PITCHES) {
    const tries = Array.from({ length: Math.max(1, Math.floor(maxHeight / pitch)) }, (_, n) => pack(groups, width, pitch, n + 1));
    best = tries.reduce((lowest, one) => (one.height < lowest.height ? one : lowest));
    if (best.height <= maxHeight) break;
  }
  const { pitch, blocks } = best;
  return {
    ...best,
    side: pitch - Math.max(1, Math.round(pitch / 10)),
    order: blocks.flatMap(({ members }) => members),
    corners: blocks.flatMap(({ members, x, y, columns }) =>
      members.map((_, n) => [x + (n % columns) * pitch, y + Math.floor(n / columns) * pitch] as const),
    ),
  };
}

export interface Point {
  readonly x: number;
  readonly y: number;
}

export function slotAt({ blocks, pitch }: MapLayout, point: Point): number | null {
  for (const { x, y, columns, members, firstSlot } of blocks) {
    const column = Math.floor((point.x - x) / pitch);
    const row = Math.floor((point.y - y) / pitch);
    if (column >= 0 && column < columns && row >= 0 && row * columns + column < members.length) return firstSlot + row * columns + column;
  }
  return null;
}

/** The devices whose cells touch the rectangle between two corners. */
export function devicesBetween({ order, corners, side }: MapLayout, a: Point, b: Point): number[] {
  const touches = (at: number, from: number, to: number): boolean => at + side > Math.min(from, to) && at < Math.max(from, to);
  return order.filter((_, slot) => {
    const [x, y] = corners[slot] ?? [];
    return x !== undefined && y !== undefined && touches(x, a.x, b.x) && touches(y, a.y, b.y);
  });
}

/** The slot that a key moves the cursor to, or null for another key. */
export function moveSlot({ blocks, order }: MapLayout, slot: number, key: string): number | null {
  const at = blocks.findLastIndex(({ firstSlot }) => firstSlot <= slot);
  const block = blocks[at];
  if (block === undefined) return null;
  const end = block.firstSlot + block.members.length;
  const targets: Readonly<Record<string, number>> = {
    ArrowLeft: slot - 1,
    ArrowRight: slot + 1,
    ArrowUp: Math.max(slot - block.columns, block.firstSlot - 1),
    ArrowDown: Math.min(slot + block.columns, end),
    PageUp: blocks[at - 1]?.firstSlot ?? 0,
    PageDown: blocks[at + 1]?.firstSlot ?? slot,
    Home: 0,
    End: order.length - 1,
  };
  const target = targets[key];
  return target === undefined ? null : Math.max(0, Math.min(order.length - 1, target));
}
