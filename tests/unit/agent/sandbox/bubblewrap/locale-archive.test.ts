import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, truncateSync } from 'node:fs';
import path from 'node:path';

import { describe, expect, it } from 'vitest';

import { localeMounts } from '#agent/sandbox/bubblewrap/locale-archive.ts';
import { commandDriver } from '#tests/support/command-driver.ts';
import { hasFullSandbox } from '#tests/support/sandbox-grade.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

const OWN_LOCALE = '/usr/lib/locale/C.utf8';

/** A machine with the sandbox's locale in a folder, and another one in its archive. */
async function createMachine() {
  const root = await temporaryFolder('machine');
  const locales = path.join(root, 'usr/lib/locale');
  cpSync(OWN_LOCALE, path.join(locales, 'C.utf8'), { recursive: true });
  function install(name: string): void {
    cpSync(OWN_LOCALE, path.join(root, name), { recursive: true });
    execFileSync('localedef', ['--prefix', root, '--add-to-archive', path.join(root, name)]);
  }
  async function archived(): Promise<string | null> {
    const folder = await temporaryFolder('sandbox');
    if ((await localeMounts(folder, locales)).length === 0) return null;
    return execFileSync('localedef', ['--prefix', folder, '--list-archive'], { encoding: 'utf8' });
  }
  install('aa_AA.utf8');
  return { locales, install, archived };
}

describe.runIf(hasFullSandbox && existsSync(OWN_LOCALE))('the archive of locales', () => {
  const { outputOf } = commandDriver();

  it('gives a watched command the same read-only locales', async () => {
    const run = 'locale -a; locale -k LC_CTYPE LC_TIME; echo ä | sed "s/./\\U&/"; ls /usr/lib/locale/C.utf8; ! touch /usr/lib/locale/a';
    expect(await outputOf({ job: 'watched', run, process: { record: () => undefined } })).toBe(await outputOf({ run }));
  });

  it('has the machine’s own locales, also those that are installed later', async () => {
    const { install, archived } = await createMachine();
    expect([await archived(), await archived()]).toEqual(['C.utf8\naa_AA.utf8\n', 'C.utf8\naa_AA.utf8\n']);
    install('bb_BB.utf8');
    expect(await archived()).toBe('C.utf8\naa_AA.utf8\nbb_BB.utf8\n');
  });

  it('is not copied from a machine with many locales', async () => {
    const large = await createMachine();
    truncateSync(path.join(large.locales, 'locale-archive'), 2 ** 23 + 1);
    const many = await createMachine();
    for (let n = 0; n < 8; n++) mkdirSync(path.join(many.locales, String(n)));
    expect([await large.archived(), await many.archived()]).toEqual([null, null]);
  });
});
