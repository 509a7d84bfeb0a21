import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { temporaryFolder } from '#tests/support/temporary-folder.ts';

import { filesMatching, toolsFor, toolsNamed } from '../../../scripts/testing/find-tools.ts';
import { installTool } from '../../../scripts/testing/install.ts';
import { select, testFiles } from '../../../scripts/testing/selection.ts';
import { TOOLS } from '../../../scripts/tools.ts';

const namesFor = (...args: string[]): string[] => toolsFor(select(args).files).map(({ name }) => name);

describe('the table of tools', () => {
  it('has no pattern that matches no test file', () => {
    const all = testFiles();
    const patterns = new Set(TOOLS.flatMap(({ files = [], usedBy = [] }) => [...files, ...usedBy]));
    expect([...patterns].filter((pattern) => filesMatching([pattern], all).length === 0)).toEqual([]);
  });

  it('pins every package of conda-forge and npm', () => {
    const packages = TOOLS.flatMap(({ recipe }) => [recipe?.conda, recipe?.npm].flatMap((list) => list?.split(' ') ?? []));
    expect(packages.filter((name) => !/.[=@]\d[\d.]*(=|$)/.test(name))).toEqual([]);
  });

  it('lists each tool after those that it needs', () => {
    expect(TOOLS.filter((tool) => toolsNamed([tool.name]).at(-1) !== tool)).toEqual([]);
  });

  it('gives a file only its own tools, also those of its helpers', () => {
    const common = namesFor('--full', 'tests/simulation/mutations');
    expect(namesFor('--full', 'tests/e2e/keycloak').filter((name) => !common.includes(name))).toEqual(['chromium', 'keycloak']);
    expect(namesFor('--full', 'tests/integration/platforms/windows-cli')).toContain('wine');
  });

  it('installs nothing large for npm test', () => {
    const withFolder = toolsNamed(namesFor('--ci')).filter(({ variable }) => variable !== undefined);
    expect(withFolder.map(({ name }) => name)).toEqual(['actionlint', 'garage']);
  });
});

it.runIf(process.platform !== 'win32')('a recipe runs once, again after a failure or a change, and must pass its check', async () => {
  const parent = await temporaryFolder('tools');
  const folder = path.join(parent, 'tool');
  const install = (script: string): void =>
    installTool({ name: 'tool', folder, check: `test -e '${folder}/program'`, recipe: { script: `printf x >>../runs; ${script}` } });
  expect(() => install('touch program half; ls absent; true')).toThrow(/ls: .*absent/);
  install('touch program');
  install('touch program');
  expect(readdirSync(folder)).toEqual(['.recipe', 'program']);
  expect(readFileSync(path.join(parent, 'runs'), 'utf8')).toBe('xx');
  expect(() => install('touch other')).toThrow('Its check fails');
});
