import { validateHeaderValue } from 'node:http';

import { describe, expect, it } from 'vitest';

import { IGNORED_HEADER, ignoredHeader } from '#gateway/inference/ignored-header.ts';

const valueOf = (fields: readonly string[]): string => ignoredHeader(fields)[IGNORED_HEADER] ?? '';

describe('x-corpgrid-ignored', () => {
  it('is absent when every field has an effect', () => {
    expect(ignoredHeader([])).toEqual({});
    expect(ignoredHeader()).toEqual({});
  });

  it('names each field once, in order', () => {
    expect(valueOf(['num_ctx', 'messages[].id', 'num_ctx'])).toBe('num_ctx, messages[].id');
  });

  it('encodes names that a header cannot carry or that would split the list', () => {
    const value = valueOf(['a\r\nb: c', 'x, y', 'größe', '\ud83d', '', '%41']);
    expect(value).toBe('a%0D%0Ab%3A%20c, x%2C%20y, gr%C3%B6%C3%9Fe, %EF%BF%BD, "", %2541');
    expect(() => validateHeaderValue(IGNORED_HEADER, value)).not.toThrow();
  });

  it('is cut at 1,000 characters and then ends in three dots', () => {
    const value = valueOf(Array.from({ length: 10_000 }, (_, index) => `field_${index}`));
    expect(value.length).toBeLessThanOrEqual(1_000);
    expect(value).toMatch(/^field_0, field_1, .*\d, \.\.\.$/);
    expect(valueOf(['😀'.repeat(100_000), 'x'.repeat(100_000)]).length).toBeLessThanOrEqual(1_000);
  });
});
