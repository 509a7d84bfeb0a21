import { globSync } from 'node:fs';
import { appendFile, lstat, mkdir } from 'node:fs/promises';
import path from 'node:path';

import { CONFIGURATION_FILE, SERVICE } from '#bin/commands/agent/system-agent.ts';
import { GridError } from '#runtime/errors.ts';
import { removeTree } from '#runtime/os/remove-tree.ts';
import { restrictAccess, serviceSid } from '#runtime/os/windows/security.ts';
import { removePrivileges } from '#runtime/os/windows/service-control.ts';
import { SYSTEM_FOLDER } from '#runtime/programs/locations.js';

import { writeSetting } from './settings.ts';

/** The MSI's custom actions (scripts/package/windows.ts). They run as SYSTEM. */

const SID = serviceSid(SERVICE);
/** What the service may do in each folder. It may write to the settings file, to erase the token, but cannot create or delete one. */
const FOLDERS = new Map([
  [SYSTEM_FOLDER, `(A;OICI;FA;;;${SID})`],
  [path.dirname(CONFIGURATION_FILE), `(A;;FRFX;;;${SID})(A;OIIO;FRFW;;;${SID})`],
]);

const STEPS: Readonly<Record<string, (value: string) => unknown>> = {
  async prepare() {
    for (const [folder, rights] of FOLDERS) {
      await mkdir(folder, { recursive: true });
      // The service could have made its folder a junction, to get these rights to another one.
      if ((await lstat(folder)).isSymbolicLink())
        throw new GridError('BAD_CONFIGURATION', `${folder} must be a real folder, but is a symbolic link or a junction`, {
          fix: 'remove the link, and run the installer again',
        });
      restrictAccess(folder, rights);
    }
    // The file is created even without properties: an admin then edits a file with the right access list, and the self-test has one to
    // check.
    await appendFile(CONFIGURATION_FILE, '');
    removePrivileges(SERVICE);
  },
  set(setting) {
    const [name = '', ...value] = setting.split('=');
    return writeSetting(name, value.join('=').trim());
  },
  /** Windows Installer keeps a copy of each transform in this folder, where all users could read its token. */
  'protect-transforms'(folder) {
    for (const name of globSync('*.[mM][sS][tT]', { cwd: folder })) restrictAccess(path.join(folder, name));
  },
  async remove() {
    for (const folder of FOLDERS.keys()) await removeTree(folder);
  },
};

export async function runStep(name: string, value: string): Promise<void> {
  const step = STEPS[name];
  if (step === undefined) throw new GridError('BAD_CONFIGURATION', `${name} is not a step of the installer`);
  await step(value);
}
