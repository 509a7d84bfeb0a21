import path from 'node:path';

import type { OwnerAccess } from '#agent/access/job-access.ts';
import type { SharedFolder } from '#agent/access/shared-folders.ts';
import { EVERY_TENANT, FolderTenants, MAX_SHARED_FOLDERS } from '#contract/agent/access-order.ts';
import { canonicalPattern, MAX_HOST_PATTERNS } from '#contract/jobs/host-pattern.ts';
import { MountName } from '#contract/jobs/job-access.ts';
import { GridError } from '#runtime/errors.ts';

/** The options with which an admin or a machine's owner lets jobs reach hosts and folders. */

export interface AccessOptions {
  readonly allowHost?: readonly string[] | undefined;
  readonly share?: readonly string[] | undefined;
}

function badOption(flag: string, message: string, fix: string): GridError {
  return new GridError('BAD_CONFIGURATION', message, { path: flag, fix });
}

/** Each value may be a list with commas. `none` stands for no host. @throws GridError BAD_CONFIGURATION */
export function parseHosts(values: readonly string[]): string[] {
  const texts = values.flatMap((value) => value.split(',')).map((text) => text.trim());
  const patterns = texts.flatMap((text) => {
    const pattern = text === 'none' ? [] : canonicalPattern(text);
    if (pattern !== null) return pattern;
    const fix = "give HOST or HOST:PORT without a scheme, such as api.example.com, db.example.com:5432, '*.example.com' or '*'";
    throw badOption('--allow-host', `${JSON.stringify(text)} is not a host`, fix);
  });
  const hosts = [...new Set(patterns)];
  if (hosts.length <= MAX_HOST_PATTERNS) return hosts;
  throw badOption('--allow-host', `${hosts.length} hosts are more than ${MAX_HOST_PATTERNS}`, "use wildcards such as '*.example.com'");
}

function parseShare(text: string): SharedFolder {
  const [, name = '', folder = '', list = 'default'] = /^([^=]*)=(.*?)(?::([^:/]*))?$/.exec(text) ?? [];
  const tenants = list.split(',');
  const fix = `write NAME=/PATH:TENANT,TENANT, such as datasets=/srv/data:research, or '${EVERY_TENANT}' for every tenant`;
  const refuse = (problem: string): GridError => badOption('--share', `${JSON.stringify(text)} ${problem}`, fix);
  if (!MountName.safeParse(name).success) throw refuse('needs a name of lower-case letters, digits, - and _');
  if (!path.isAbsolute(folder)) throw refuse('needs an absolute path');
  if (!FolderTenants.safeParse(tenants).success) throw refuse('has an invalid list of tenants');
  return { name, path: folder, tenants };
}

/** @throws GridError BAD_CONFIGURATION */
export function ownerAccessOf({ allowHost = [], share = [] }: AccessOptions): OwnerAccess {
  const folders = share.map(parseShare);
  const twice = folders.find(({ name }, n) => folders.findIndex((other) => other.name === name) < n);
  if (twice !== undefined)
    throw badOption('--share', `the name ${twice.name} is given twice`, 'list all tenants of a folder in one option');
  if (folders.length > MAX_SHARED_FOLDERS)
    throw badOption('--share', `at most ${MAX_SHARED_FOLDERS} folders can be shared`, 'share their parent');
  return { hosts: parseHosts(allowHost), folders };
}
