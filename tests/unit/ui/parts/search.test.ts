import { describe, expect, it } from 'vitest';

import { matchesSearch, noMatchText } from '../../../../ui/src/parts/search.ts';

describe('search', () => {
  it('matches words in any order and case, in any field', () => {
    const knownBy = ['Monthly report', '6f1f8a52', null, undefined];
    expect(matchesSearch('', knownBy)).toBe(true);
    expect(matchesSearch(' REPORT  month', knownBy)).toBe(true);
    expect(matchesSearch('6f1f', knownBy)).toBe(true);
    expect(matchesSearch('report 7', knownBy)).toBe(false);
    expect([matchesSearch('cafe', ['Café']), matchesSearch('café', ['cafe\u0301'])]).toEqual([true, true]);
    // A word does not match across two fields.
    expect(matchesSearch('report6f', knownBy)).toBe(false);
  });

  it('explains an empty result', () => {
    expect(noMatchText('', 'Done')).toBe('is done right now');
    expect(noMatchText('x', 'Done')).toBe('that matches “x” is done right now');
    expect(noMatchText('x', null)).toBe('matches “x”');
  });
});
