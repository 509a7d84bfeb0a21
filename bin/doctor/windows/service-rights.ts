import { closeSync, openSync } from 'node:fs';
import path from 'node:path';

import { CONFIGURATION_FILE, SERVICE } from '#bin/commands/agent/system-agent.ts';
import { WIN } from '#runtime/os/windows/declarations.ts';
import { loadWin32, mustCall, type Pointer, type Win32, Win32Error } from '#runtime/os/windows/win32.ts';
import { ROOT, SYSTEM_FOLDER } from '#runtime/programs/locations.js';

import { fail, ok, type Verdict } from '../finding.ts';

/** Checks the token of this process, which the MSI's service has started, and the access lists of the service's secrets. */

/** The pseudo handle of `GetCurrentProcessToken`. */
const OWN_TOKEN = 0xffff_ffff_ffff_fffcn;
/** In SDDL: SYSTEM, the administrators, and the account of a service. */
const ALLOWED = /^(SY|BA|S-1-5-80(-\d+){5})$/;

function countPrivileges(win32: Win32): number {
  const privileges = Buffer.alloc(4096);
  mustCall(win32, 'GetTokenInformation', OWN_TOKEN, WIN.TokenPrivileges, privileges, privileges.length, [0]);
  return privileges.readUInt32LE();
}

function isWritable(file: string): boolean {
  try {
    closeSync(openSync(file, 'r+'));
    return true;
  } catch {
    return false;
  }
}

/** The other accounts to which a file's access list allows anything. */
function otherAccountsOf(win32: Win32, file: string): string[] {
  const descriptor: [Pointer] = [null];
  const text: [Pointer] = [null];
  const part = WIN.DACL_SECURITY_INFORMATION;
  const code = win32.call('GetNamedSecurityInfoW', file, WIN.SE_FILE_OBJECT, part, null, null, [null], null, descriptor);
  if (code !== 0) throw new Win32Error(`GetNamedSecurityInfoW for ${file}`, code);
  mustCall(win32, 'ConvertSecurityDescriptorToStringSecurityDescriptorW', descriptor[0], WIN.SDDL_REVISION_1, part, text, null);
  const sddl = win32.koffi.decode(text[0], 'char16_t', -1) as string;
  for (const [memory] of [text, descriptor]) win32.call('LocalFree', memory);
  // A file without a list is open to everybody.
  const accounts = sddl.includes('(') ? Array.from(sddl.matchAll(/\(A;[^)]*;([\w-]+)\)/g), ([, account = '']) => account) : ['WD'];
  return [...new Set(accounts)].filter((account) => !ALLOWED.test(account));
}

export function checkServiceRights(secrets = [SYSTEM_FOLDER, CONFIGURATION_FILE]): Verdict {
  const win32 = loadWin32();
  const privileges = countPrivileges(win32);
  const problems = [
    ...(privileges > 1 ? [`the service has ${privileges} privileges instead of one`] : []),
    ...(isWritable(path.join(ROOT, 'package.json')) ? [`the service can change its program in ${ROOT}`] : []),
    ...secrets.flatMap((file) => otherAccountsOf(win32, file).map((account) => `the access list of ${file} admits ${account}`)),
  ];
  if (problems.length === 0) return ok('one privilege; it cannot change its program, and users cannot read its key or its token');
  return fail(problems.join('; '), `install the MSI again, and check that no policy changes the service ${SERVICE} or its folders`);
}
