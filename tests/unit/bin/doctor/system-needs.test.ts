import { globSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';

import { expect, it } from 'vitest';

import { NEEDED_VERSIONS } from '#agent/engines/system-needs.ts';
import { libraryFolder } from '#agent/inference/stages/stage-program.ts';
import { visualCppProblem } from '#runtime/os/windows/visual-cpp.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

it.runIf(process.platform === 'linux')('the required library versions are those that the engine imports', () => {
  const binaries = globSync(`${libraryFolder()}/*.{so,node}`).map((file) => readFileSync(file, 'latin1'));
  for (const [library, needed] of Object.entries(NEEDED_VERSIONS)) {
    const versions = binaries.flatMap((text) => text.match(new RegExp(`${library}_[\\d.]+`, 'g')) ?? []);
    expect(versions.sort(new Intl.Collator('en', { numeric: true }).compare).at(-1)).toBe(`${library}_${needed}`);
  }
});

it('a missing or old Visual C++ runtime is named', async () => {
  const root = await temporaryFolder('windows');
  expect(visualCppProblem(root)?.reason).toContain('not installed');
  mkdirSync(`${root}/System32`);
  const install = (minor: number): void =>
    writeFileSync(`${root}/System32/msvcp140.dll`, Uint32Array.of(0x5a4d, 0xfeef04bd, 0x10000, (14 << 16) + minor, 0));
  install(39);
  expect(visualCppProblem(root)?.reason).toContain('14.39 is older');
  install(40);
  expect(visualCppProblem(root)).toBeUndefined();
});
