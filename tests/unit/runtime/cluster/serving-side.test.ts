import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { type LinkFailure, type Reach, statusWith } from '#runtime/cluster/cluster-store.ts';
import { haveFailedLink, failuresOf, isStandby, type ReachRow, servingSide } from '#runtime/cluster/serving-side.ts';

type Role = number | 'standby';

/** `links` has the links that do not work, as in `{ ab: 'name' }` for the one from a to b. */
function rowsOf(roles: Record<string, Role>, links: Record<string, LinkFailure | 'unknown' | null> = {}): ReachRow[] {
  return Object.entries(roles).map(([id, role]) => {
    const row = { id, incarnation: 1, address: `https://${id}` };
    const peers = Object.keys(roles).flatMap((to) => {
      const failure = links[id + to] ?? null;
      return to === id || failure === 'unknown' ? [] : [{ id: to, incarnation: 1, failure }];
    });
    const reach = { rank: role === 'standby' ? null : role, peers };
    return { ...row, reach, status: statusWith(reach) };
  });
}

type Own = Record<string, Pick<Reach, 'contact' | 'storage'>>;
const withOwn = (rows: readonly ReachRow[], own: Own): ReachRow[] =>
  rows.map((row) => ({ ...row, reach: { ...row.reach, ...own[row.id] } }));

const sideOf = (rows: readonly ReachRow[]): string => [...servingSide(rows)].sort().join('');
const ranked = (rows: readonly ReachRow[]): ReachRow[] => rows.filter(({ reach }) => typeof reach.rank === 'number');

const IDS = ['a', 'b', 'c', 'd', 'e', 'f'];
const anyLink = fc.constantFrom(null, null, null, null, 'connection', 'unknown');
const anyRows = fc
  .tuple(
    fc.array(fc.constantFrom<Role>(1, 2, 3, 4, 'standby', 'standby'), { minLength: 1, maxLength: IDS.length }),
    fc.record(Object.fromEntries(IDS.flatMap((from) => IDS.map((to) => [from + to, anyLink])))),
  )
  .map(([roles, links]) => rowsOf(Object.fromEntries(roles.map((role, n) => [IDS[n], role])), links));
const anyOwn = fc.record({
  contact: fc.constantFrom('recent', 'none', undefined),
  storage: fc.constantFrom('ok', 'down', 'recovering', undefined),
});
const anyRowsWithOwn = fc
  .tuple(anyRows, fc.record(Object.fromEntries(IDS.map((id) => [id, anyOwn]))))
  .map(([rows, own]) => withOwn(rows, own));
const holds = (check: (rows: ReachRow[]) => void, rows = fc.oneof(anyRows, anyRowsWithOwn)): Promise<void> =>
  fc.assert(fc.property(rows, check), { numRuns: 500 });

describe('the serving side', () => {
  it.each<[string, Record<string, Role>, Parameters<typeof rowsOf>[1], string]>([
    ['all, if all links work', { a: 1, b: 2, c: 'standby' }, {}, 'abc'],
    ['the one of two that has served longer', { a: 2, b: 1 }, { ab: 'connection', ba: 'connection' }, 'b'],
    ['the same if one direction fails', { a: 2, b: 1 }, { ba: 'name' }, 'b'],
    ['the larger group', { a: 1, b: 2, c: 3 }, { ab: 'connection', ac: 'connection' }, 'bc'],
    ['not two that have just started', { a: 'standby', b: 'standby', c: 7 }, { ca: 'name', cb: 'name' }, 'c'],
    ['not one whose links are unchecked', { a: 'standby', b: 1 }, { ba: 'unknown' }, 'b'],
    ['one, if none serves yet', { a: 'standby', b: 'standby' }, { ab: 'unknown', ba: 'unknown' }, 'a'],
  ])('is %s', (_what, roles, links, side) => expect(sideOf(rowsOf(roles, links))).toBe(side));

  it.each<[string, Parameters<typeof rowsOf>[1], Own, string]>([
    ['the one that is contacted', { ba: 'connection' }, { a: { contact: 'none' }, b: { contact: 'recent' } }, 'b'],
    ['the same if none is contacted', { ba: 'connection' }, { a: { contact: 'none' }, b: { contact: 'none' } }, 'a'],
    ['the same if it was contacted a moment ago', { ba: 'connection' }, { b: { contact: 'recent' } }, 'a'],
    ['the same if the other can reach it', { ab: 'name' }, { a: { contact: 'none' }, b: { contact: 'recent' } }, 'a'],
    ['the one with storage', { ba: 'connection' }, { a: { storage: 'down' }, b: { storage: 'ok' } }, 'b'],
    [
      'the one without storage if only it is contacted',
      { ab: 'connection' },
      { a: { storage: 'down', contact: 'recent' }, b: { storage: 'ok', contact: 'none' } },
      'a',
    ],
  ])('of a serving node and a standby is %s', (_what, links, own, side) =>
    expect(sideOf(withOwn(rowsOf({ a: 1, b: 'standby' }, links), own))).toBe(side),
  );

  it('ignores a leaving node, and what was recorded about an earlier incarnation', () => {
    const [a, b] = rowsOf({ a: 1, b: 2 }, { ba: 'connection' }) as [ReachRow, ReachRow];
    expect(sideOf([{ ...a, status: 'draining' }, b])).toBe('b');
    expect(haveFailedLink({ ...a, incarnation: 2 }, b)).toBe(false);
  });

  it('is never empty, has no failed link, and does not depend on the order of the rows', () =>
    holds((rows) => {
      const side = rows.filter(({ id }) => servingSide(rows).has(id));
      expect(side.length).toBeGreaterThan(0);
      expect(side.filter((a) => side.some((b) => haveFailedLink(a, b)))).toEqual([]);
      expect(sideOf(rows.toReversed())).toBe(sideOf(rows));
    }));

  it('keeps as many serving nodes as possible, and the same ones without those on standby', () =>
    holds((rows) => {
      const serving = ranked(rows);
      const subsets = Array.from({ length: 2 ** serving.length }, (_, bits) => serving.filter((_row, n) => bits & (1 << n)));
      const most = Math.max(
        ...subsets.filter((set) => !set.some((a) => set.some((b) => haveFailedLink(a, b)))).map(({ length }) => length),
      );
      const kept = serving.flatMap(({ id }) => (servingSide(rows).has(id) ? id : []));
      expect(kept).toHaveLength(most);
      expect(kept.join('')).toBe(sideOf(serving));
    }, anyRows));

  it('settles when the nodes act on it one after another', () =>
    holds((first) => {
      let rows = first;
      for (const { id } of [...first, ...first, ...first]) {
        const nextRank = 1 + Math.max(0, ...rows.map(({ reach }) => reach.rank ?? 0));
        const serves = servingSide(rows).has(id);
        rows = rows.map((row) => {
          if (row.id !== id) return row;
          const reach = { ...row.reach, rank: serves ? (row.reach.rank ?? nextRank) : null };
          return { ...row, reach, status: statusWith(reach) };
        });
      }
      expect(rows.filter((row) => isStandby(row) === servingSide(rows).has(row.id))).toEqual([]);
    }));
});

it('names the peer and the cause in both directions', () => {
  const rows = rowsOf({ a: 'standby', b: 1, c: 2 }, { ab: 'certificate', ca: 'name' });
  expect(failuresOf(rows[0] as ReachRow, rows)).toEqual([
    'it cannot reach https://b: the certificate is refused',
    'https://c cannot reach it at https://a: name resolution fails',
  ]);
});
