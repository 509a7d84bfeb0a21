import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import type { MapCell, MapDevice } from '#contract/api/cluster-map.ts';

import { GridProblem, UNREACHABLE } from '../../../../ui/src/live/problem.ts';
import { agentArguments } from '../../../../ui/src/routes/devices/add/agent-options.ts';
import { forEachTarget } from '../../../../ui/src/live/bulk-action.ts';
import { METRICS, rankByMetric } from '../../../../ui/src/routes/devices/map/colourings.ts';
import { originOf } from '../../../../ui/src/parts/grid-address.ts';
import { devicesBetween, groupBySite, layoutMap, moveSlot, slotAt } from '../../../../ui/src/routes/devices/map/map-layout.ts';
import { lookOf, type MapPicture, paintMap } from '../../../../ui/src/routes/devices/map/map-paint.ts';

const fleet = (sizes: readonly number[]): MapDevice[] =>
  sizes.flatMap((size, site) => Array.from({ length: size }, (_, n): MapDevice => [`${site}/${n}`, `m${n}`, `site ${site}`]));
const layoutOf = (sizes: readonly number[], width: number) =>
  layoutMap(
    groupBySite(fleet(sizes), () => true),
    width,
    440,
  );

describe('the map', () => {
  it('gives every device a cell of its own inside the map', async () => {
    await fc.assert(
      fc.property(
        fc.array(fc.integer({ min: 1, max: 30 }), { minLength: 1, maxLength: 70, size: 'max' }),
        fc.integer({ min: 100, max: 1_700 }),
        (sizes, width) => {
          const layout = layoutOf(sizes, width);
          const { order, corners, side, height } = layout;
          expect(new Set(order).size).toBe(fleet(sizes).length);
          expect(
            corners.every(([x, y], slot) => x + side <= width && y + side <= height && slotAt(layout, { x: x + 1, y: y + 1 }) === slot),
          ).toBe(true);
        },
      ),
      { numRuns: 20 },
    );
  });

  it('moves by keys within and between sites, and selects a rectangle', () => {
    const layout = layoutOf([4, 3], 108);
    expect(layout.blocks.map(({ columns }) => columns)).toEqual([2, 2]);
    const moves = [[0, 'ArrowDown'], [3, 'ArrowDown'], [5, 'ArrowUp'], [1, 'PageDown'], [5, 'PageUp'], [6, 'ArrowRight'], [0, 'a']] as const; // prettier-ignore
    expect(moves.map(([slot, key]) => moveSlot(layout, slot, key))).toEqual([2, 4, 3, 4, 0, 6, null]);
    expect(devicesBetween(layout, { x: 10, y: 100 }, { x: 0, y: 0 })).toEqual([0, 2]);
  });

  it('spreads a large update over frames, and draws each changed cell once', () => {
    const layout = layoutOf([3_000], 1_400);
    const drawn: string[] = [];
    const pen = { canvas: {}, clearRect() {}, fillRect: (x: number, y: number) => drawn.push(`${x} ${y}`) } as never;
    const before = {
      layout,
      palette: {},
      metric: METRICS.load,
      ratio: 1,
      looks: layout.order.map(() => 0),
      selected: [],
    } as unknown as MapPicture;
    const after = { ...before, looks: layout.order.map((index) => Number(index >= 100)) };
    const between = paintMap(pen, after, before);
    expect(drawn).toHaveLength(2_500);
    expect(paintMap(pen, after, between)).toBe(after);
    expect([drawn.length, new Set(drawn).size]).toEqual([2_900, 2_900]);
  });

  it('neither draws nor ranks an unknown reading as 0', () => {
    const cells = [null, 0, 80].map((load) => ({ status: 'idle', load }) as MapCell);
    expect(cells.map((cell) => lookOf(cell, METRICS.load))).toEqual(['blocked', 0, 9]);
    expect(rankByMetric([0, 1, 2], cells, METRICS.load)).toEqual([2, 1, 0]);
  });
});

describe('a bulk action', () => {
  const targets = Array.from({ length: 20 }, (_, n) => ({ id: String(n), name: `m${n}` }));

  it('continues after a refusal, and reports its cause', async () => {
    const done: string[] = [];
    const refusal = { code: 'CONFLICT', message: 'not connected', fix: 'try again' };
    const send = async (id: string): Promise<void> => (id === '3' ? Promise.reject(new GridProblem(refusal)) : undefined);
    const message = '1 of 20 devices were not changed, and stay selected. m3: not connected';
    await expect(forEachTarget('devices', targets, send, (id) => done.push(id))).rejects.toMatchObject({
      problem: { ...refusal, message },
    });
    expect(done).toHaveLength(19);
  });

  it('stops when the coordinator is unreachable', async () => {
    let sent = 0;
    const send = (): Promise<void> => ((sent += 1), Promise.reject(new GridProblem(UNREACHABLE)));
    await expect(forEachTarget('devices', targets, send, () => {})).rejects.toThrow('20 of 20');
    expect(sent).toBe(6);
  });
});

it('accepts only an address that is safe in a join line', () => {
  expect(originOf(' https://Grid.example.com:7070/cluster ')).toBe('https://grid.example.com:7070');
  for (const bad of ['grid:7070', 'ftp://grid', "http://a'b", 'http://a$(b)', ''])
    expect(() => originOf(bad)).toThrow('not an http or https address');
});

it('quotes the options of a join line for each shell, and refuses a host that is none', () => {
  expect(agentArguments({ name: 'Ann’s $PC', site: "o'hare", hosts: '*.example.com, ' })).toEqual({
    sh: ` --name 'Ann’s $PC' --site 'o'\\''hare' --allow-host '*.example.com'`,
    powershell: ` --name 'Ann’’s $PC' --site 'o''hare' --allow-host '*.example.com'`,
  });
  expect(() => agentArguments({ name: '', site: '', hosts: 'https://example.com/a' })).toThrow('is not a host');
});
