import { isIPv4 } from 'node:net';
import path from 'node:path';

import type { OwnerAccess } from '#agent/access/job-access.ts';
import type { SharedFolder } from '#agent/access/shared-folders.ts';
import { EVERY_TENANT, FolderTenants, MAX_SHARED_FOLDERS } from '#contract/agent/access-order.ts';
import { canonicalPattern, MAX_HOST_PATTERNS, splitPattern } from '#contract/jobs/host-pattern.ts';
import { MountName } from '#contract/jobs/job-access.ts';
import { GridError } from '#runtime/errors.ts';
import { badFlag } from '#sdk/client/run-flags/units.ts';

/** The options with which an admin or a machine's owner lets jobs reach hosts and folders. */

export interface AccessOptions {
  readonly allowHost?: readonly string[] | undefined;
  readonly share?: readonly string[] | undefined;
  readonly software?: readonly string[] | undefined;
}

/** Commas, spaces and line breaks separate the items, as in a list that `$(cat hosts.txt)` supplies. */
function itemsOf(list: string): string[] {
  return list.split(/[,\s]+/).filter((item) => item !== '');
}

/** Each value may be a list. `none` stands for no host. @throws GridError BAD_CONFIGURATION */
export function parseHosts(values: readonly string[], flag = '--allow-host'): string[] {
  // An empty value, as from an unset variable, must not clear a tenant's list.
  const texts = values.flatMap((value) => {
    const items = itemsOf(value);
    return items.length === 0 ? [value] : items;
  });
  const patterns = texts.flatMap((text) => {
    if (text === 'none') return [];
    const pattern = canonicalPattern(text);
    // The URL parser turns 8080, 10.1.2 and 010.1.2.3 into IPv4 addresses that the user does not mean, so these are refused.
    const [host] = splitPattern(pattern ?? '');
    if (pattern !== null && (!isIPv4(host) || text.split(':')[0] === host)) return pattern;
    const fix =
      "give HOST or HOST:PORT without a scheme, such as api.example.com, db.example.com:5432, '[2001:db8::1]', '*.example.com' or '*'";
    throw badFlag(flag, `${JSON.stringify(text)} is not a host`, fix);
  });
  const hosts = [...new Set(patterns)];
  if (hosts.length <= MAX_HOST_PATTERNS) return hosts;
  throw badFlag(flag, `${hosts.length} hosts are more than ${MAX_HOST_PATTERNS}`, "use wildcards such as '*.example.com'");
}

function parseShare(text: string): SharedFolder {
  const [, name = '', folder = '', list = 'default'] = /^([^=]*)=(.*?)(?::([^:/]*))?$/.exec(text.trim()) ?? [];
  const tenants = itemsOf(list);
  const fix = `write NAME=/PATH:TENANT,TENANT, such as datasets=/srv/data:research, or '${EVERY_TENANT}' for every tenant`;
  const refuse = (problem: string): GridError => badFlag('--share', `${JSON.stringify(text)} ${problem}`, fix);
  if (!MountName.safeParse(name).success) throw refuse('needs a name of lower-case letters, digits, - and _');
  if (!path.isAbsolute(folder)) throw refuse('needs an absolute path');
  // Docker's syntax would share the folder with a tenant of that name.
  if (list === 'ro' || list === 'rw') {
    const instead = `leave :${list} out, as shared folders are always read-only; for a tenant of that name, write :${list}, with the comma`;
    throw badFlag('--share', `${JSON.stringify(text)} has a mount option where the tenants belong`, instead);
  }
  if (!FolderTenants.safeParse(tenants).success) throw refuse('has an invalid list of tenants');
  return { name, path: folder, tenants };
}

/** @throws GridError BAD_CONFIGURATION */
export function softwareOf({ software = [] }: AccessOptions): string[] {
  // An empty value, as from an unset variable, must not expose the current folder.
  if (software.includes('')) throw badFlag('--software', 'the path is empty', 'give a folder, such as /opt/solver');
  return software.map((folder) => path.resolve(folder));
}

/** @throws GridError BAD_CONFIGURATION */
export function ownerAccessOf({ allowHost = [], share = [] }: AccessOptions): OwnerAccess {
  const folders = share.map(parseShare);
  const twice = folders.find(({ name }, n) => folders.findIndex((other) => other.name === name) < n);
  if (twice !== undefined) throw badFlag('--share', `the name ${twice.name} is given twice`, 'list all tenants of a folder in one option');
  if (folders.length > MAX_SHARED_FOLDERS)
    throw badFlag('--share', `at most ${MAX_SHARED_FOLDERS} folders can be shared`, 'share their parent');
  return { hosts: parseHosts(allowHost), folders };
}
