import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';

import { ago, bytes, clock, count, counted, DASH, duration, numberWord, percent, shortHash } from '../../../../ui/src/parts/format.ts';
import { inUnit } from '../../../../ui/src/parts/form/in-unit.ts';
import { sentenceParts } from '../../../../ui/src/parts/sentence.ts';
import { glyphOfJob } from '../../../../ui/src/parts/state-glyphs.ts';
import { windowRows } from '../../../../ui/src/parts/window-rows.ts';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;

describe('format', () => {
  it('writes unknown values as a dash, never as 0', () => {
    for (const unknown of [null, undefined, Number.NaN]) {
      expect(count(unknown)).toBe(DASH);
      expect(bytes(unknown)).toBe(DASH);
    }
    expect(ago(null, 0)).toBe(DASH);
    expect(clock(null, 0)).toBe(DASH);
    expect(percent(0, 0)).toBe(DASH);
    expect(count(0)).toBe('0');
  });

  it.each([
    [0, '0 B'],
    [512, '512 B'],
    [1023, '1023 B'],
    [1024, '1 KiB'],
    [27_648, '27 KiB'],
    [1024 ** 2 - 1, '1 MiB'],
    [16 * 1024 ** 3, '16 GiB'],
    [1.5 * 1024 ** 4, '1.5 TiB'],
  ])('%d bytes are %s', (value, text) => {
    expect(bytes(value)).toBe(text);
  });

  it.each([
    [-5, '0ms'],
    [840, '840ms'],
    [4_100, '4.1s'],
    [9_960, '10s'],
    [59_400, '59s'],
    [59_600, '1m'],
    [11 * MINUTE, '11m'],
    [59.6 * MINUTE, '1h'],
    [3 * HOUR + 20 * MINUTE, '3h 20m'],
    [23 * HOUR + 59.9 * MINUTE, '1d'],
    [52 * HOUR, '2d 4h'],
  ])('%d ms are %s', (value, text) => {
    expect(duration(value)).toBe(text);
  });

  it('never writes a part that should have carried over', async () => {
    await fc.assert(fc.property(fc.integer({ min: 0, max: 100 * 24 * HOUR }), (ms) => !/\b(60s|60m|24h)\b/.test(duration(ms))));
  });

  it('formats ages, also when the clock of the grid is ahead', () => {
    expect(ago(10_000, 9_000)).toBe('just now');
    expect(ago(10_000, 11_999)).toBe('just now');
    expect(ago(10_000, 15_400)).toBe('5s ago');
    expect(ago(10_000, 55_400)).toBe('45s ago');
    expect(ago(10_000, 10_000 + 5 * MINUTE)).toBe('5m ago');
  });

  it('names the day when it was not today', () => {
    const noon = new Date(2026, 4, 4, 12, 5).getTime();
    expect(clock(noon, noon + HOUR)).toBe('12:05');
    expect(clock(noon, noon + 24 * HOUR)).toBe('4 May, 12:05');
    expect(clock(noon, noon + 24 * HOUR, 'seconds')).toBe('4 May, 12:05:00');
  });

  it('writes counts, hashes and words', () => {
    expect(counted(1, 'shard')).toBe('1 shard');
    expect(counted(1_000, 'shard')).toBe('1,000 shards');
    expect(shortHash(`7be1${'0'.repeat(56)}c90d`)).toBe('7be1…c90d');
    expect(numberWord(2)).toBe('Two');
    expect(numberWord(12)).toBe('12');
    expect(percent(1, 4)).toBe('25 %');
  });
});

describe('inUnit', () => {
  it('shows a stored amount as it was typed, and never as another amount', () => {
    for (const unit of [1_024, 3_600, 2 ** 30]) {
      for (const typed of [0, 0.005, 0.3, 1.25, 500]) expect(inUnit(Math.round(typed * unit), unit)).toBe(typed);
      for (const amount of [1, 59, 1_000_001, 2 ** 40 + 1]) expect(Math.round(inUnit(amount, unit) * unit)).toBe(amount);
    }
  });
});

describe('sentenceParts', () => {
  it.each(['finance has no pool', 'gpt-4 is not loaded', 'a.txt is missing', 'no-gpu does not fit', 'train.py: it failed'])(
    'does not capitalise the name in “%s”',
    (text) => {
      expect(sentenceParts(text)).toEqual([{ text: `${text}.`, code: false }]);
    },
  );

  it('makes a sentence of a message and finds its code', () => {
    expect(sentenceParts('`corpgrid keys create` makes a new one')).toEqual([
      { text: 'corpgrid keys create', code: true },
      { text: ' makes a new one.', code: false },
    ]);
    expect(sentenceParts('the key is unknown')).toEqual([{ text: 'The key is unknown.', code: false }]);
    expect(sentenceParts("no rule for `all'")).toEqual([{ text: "No rule for `all'.", code: false }]);
    expect(sentenceParts('Really?')).toEqual([{ text: 'Really?', code: false }]);
  });
});

describe('glyphs', () => {
  it('draws each state of a job in its own way', () => {
    const states = ['queued', 'running', 'paused', 'sealing', 'done', 'failed', 'cancelled'] as const;
    expect(new Set(states.map((state) => glyphOfJob(state))).size).toBe(7);
    expect(glyphOfJob('done')).toBe('agreed');
  });
});

describe('windowRows', () => {
  it('keeps the rows in sight and some around them, and the height of the rest', () => {
    expect(windowRows({ count: 10_000, rowHeight: 35, scrolled: 35_000, seen: 700 })).toEqual({
      from: 988,
      to: 1_032,
      above: 988 * 35,
      below: (10_000 - 1_032) * 35,
    });
    expect(windowRows({ count: 5, rowHeight: 35, scrolled: -200, seen: 900 })).toEqual({ from: 0, to: 5, above: 0, below: 0 });
  });

  it('keeps the total height at every scroll position', async () => {
    const any = {
      count: fc.nat(20_000),
      rowHeight: fc.integer({ min: 10, max: 60 }),
      scrolled: fc.integer({ min: -5_000, max: 2_000_000 }),
      seen: fc.nat(4_000),
    };
    await fc.assert(
      fc.property(fc.record(any), (room) => {
        const { from, to, above, below } = windowRows(room);
        expect(above + (to - from) * room.rowHeight + below).toBe(room.count * room.rowHeight);
        expect(to - from).toBeLessThanOrEqual(room.seen / room.rowHeight + 27);
      }),
    );
  });
});
