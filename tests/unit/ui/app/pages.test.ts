import { describe, expect, it } from 'vitest';

import { actionsOf } from '#gateway/openapi/document.ts';

import { PAGES } from '../../../../ui/src/app/pages.ts';
import { searchPalette } from '../../../../ui/src/app/palette-search.ts';
import { matchPage } from '../../../../ui/src/app/routes.ts';

describe('the route table', () => {
  const commands = PAGES.flatMap((page) => page.commands ?? []);

  it('names only API routes that exist', () => {
    const routes = actionsOf('admin');
    expect([...PAGES, ...commands].map(({ needs }) => needs).filter((route) => !routes.includes(route))).toEqual([]);
  });

  it('has each path and each shortcut once', () => {
    const names = PAGES.flatMap(({ path, nav }) => (nav ? [path, nav.key] : [path]));
    expect(names).toEqual([...new Set(names)]);
  });

  it('has a page for each command, and a start page for viewers', () => {
    expect(commands.filter(({ href }) => matchPage(PAGES, new URL(href, 'http://grid').pathname) === null)).toEqual([]);
    expect(actionsOf('viewer')).toContain(matchPage(PAGES, '/')?.page.needs);
  });
});

describe('searchPalette', () => {
  const group = (name: string, labels: readonly string[]) => ({
    name,
    items: labels.map((label) => ({ label, keywords: name, target: label })),
  });
  const groups = [group('actions', ['Open the lab']), group('devices', [...Array.from({ length: 100 }, (_, n) => `lab-${n}`), 'Lab'])];
  const labels = (search: string): string[][] => searchPalette(groups, search).map(({ items }) => items.map(({ label }) => label));

  it('puts an exact match first, and limits each group', () => {
    expect(labels(' lab ')).toEqual([['Lab', 'lab-0', 'lab-1', 'lab-2', 'lab-3', 'lab-4'], ['Open the lab']]);
  });

  it('matches all words, also among the keywords', () => {
    expect(labels('99 devices')).toEqual([['lab-99']]);
    expect(labels('nothing')).toEqual([]);
  });
});
