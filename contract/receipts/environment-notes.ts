import { canonicalJson } from '#runtime/identity/canonical.ts';

import { toHex } from '../hex.ts';
import type { Sha256Function } from './merkle.ts';
import type { Receipt } from './receipt.ts';

/**
 * How a receipt names its environment if the job has one for each of several platforms. Verifiers of every version refuse unknown fields,
 * so this uses entries of `outputs`, as notes.ts does. The manifest's `environment` is the hash of one entry, which lists the ids by
 * platform. Further entries, which are not signed, name the platforms that computed the shard.
 */

type Environments = readonly { readonly platform: string; readonly id: string }[];

const RAN_ON = 'corpgrid.note.v1: ran on ';
const LISTED = /"([\w-]+)":"([0-9a-f]{64})"/g;

const listOf = (environments: Environments): string => canonicalJson(Object.fromEntries(environments.map((e) => [e.platform, e.id])));
const hashOf = (text: string, sha256: Sha256Function): string => toHex(sha256(new TextEncoder().encode(text)));

/** The `environment` of a manifest. */
export function environmentHashOf(environments: Environments, sha256: Sha256Function): string | undefined {
  return environments.length > 1 ? hashOf(listOf(environments), sha256) : environments[0]?.id;
}

/** The entries to add to `outputs`. */
export function environmentNotes(environments: Environments, ranOn: readonly string[], sha256: Sha256Function): Record<string, string> {
  const texts = [listOf(environments), ...ranOn.map((platform) => RAN_ON + platform)];
  return Object.fromEntries(texts.map((text) => [hashOf(text, sha256), btoa(text)]));
}

/** The environments that computed the shard of a verified receipt. A platform is given only if the job has several. */
export function environmentsIn({ manifest, outputs = {} }: Receipt, sha256: Sha256Function): { id: string; platform?: string }[] {
  const { environment: id } = manifest;
  if (id === undefined) return [];
  const text = atob(outputs[id] ?? '');
  const listed =
    hashOf(text, sha256) === id ? Array.from(text.matchAll(LISTED), ([, platform = '', own = '']) => ({ id: own, platform })) : [];
  const ran = listed.filter(({ platform }) => hashOf(RAN_ON + platform, sha256) in outputs);
  return ran.length === 0 ? [{ id }] : ran;
}
