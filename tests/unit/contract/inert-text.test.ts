import { expect, it } from 'vitest';

import { inert } from '#contract/inert-text.ts';

it.each(['\u202e', '\u2066', '\u200f', '\u061c', '\u200b', '\u200d', '\u00ad', '\ufeff', '\u2028', '\u3164', '\ufe0f', '\u{e0041}'])(
  'writes the invisible character number %# as an escape that JSON reads',
  (character) => {
    const name = `ad${character}min`;
    expect(inert(name)).toMatch(/^ad(\\u[\da-f]{4})+min$/);
    expect(JSON.parse(inert(JSON.stringify(name)))).toBe(name);
  },
);

it.each(['Zürich 東京', 'שלום', 'می\u200cخواهم', '👩🏽\u200d💻', '❤\ufe0f\u200d🔥', '1\ufe0f\u20e3'])('keeps %s', (name) => {
  expect(inert(name)).toBe(name);
});
