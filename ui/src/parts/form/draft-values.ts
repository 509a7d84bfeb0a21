import { isSecretVariable } from '#runtime/secrets/looks-secret.ts';

import type { DroppedFile } from '../../platform/mounted-files.ts';

/** The edited values of a form, by their paths as JSON, such as `["form","script"]`. A list is one value. */
export type Edits = Readonly<Record<string, unknown>>;

export interface StoredDraft {
  readonly edits: Edits;
  /** The values that were not stored, by their paths: the names of files, or nothing for a secret. */
  readonly withheld: Readonly<Record<string, readonly string[]>>;
}

const isRecord = (value: unknown): value is Record<string, unknown> => typeof value === 'object' && value !== null && !Array.isArray(value);

export function editsOf(before: unknown, after: unknown, path: readonly string[] = []): Edits {
  if (!isRecord(before) || !isRecord(after))
    return JSON.stringify(before) === JSON.stringify(after) ? {} : { [JSON.stringify(path)]: after };
  return Object.assign({}, ...Object.keys(after).map((key) => editsOf(before[key], after[key], [...path, key]))) as Edits;
}

export function withEdits<T>(initial: T, edits: Edits): T {
  const put = (target: unknown, [key, ...rest]: readonly string[], value: unknown): unknown =>
    key === undefined ? value : { ...(target as object), [key]: put(isRecord(target) ? target[key] : undefined, rest, value) };
  return Object.entries(edits).reduce<unknown>((result, [path, value]) => put(result, JSON.parse(path) as string[], value), initial) as T;
}

export function valueAt(values: unknown, path: string): unknown {
  return (JSON.parse(path) as string[]).reduce((value, key) => (isRecord(value) ? value[key] : undefined), values);
}

export const fieldOfPath = (path: string): string => (JSON.parse(path) as string[]).at(-1) ?? '';

/** Leaves out secrets, and files, which a browser cannot read again after a reload. */
export function storedDraft(all: Edits): StoredDraft {
  const edits: Record<string, unknown> = {};
  const withheld: Record<string, string[]> = {};
  for (const [path, value] of Object.entries(all)) {
    const files = [value].flat().filter((item): item is DroppedFile => isRecord(item) && item['file'] instanceof Blob);
    if (files.length > 0) withheld[path] = [...new Set(files.map((file) => file.path.replace(/\/.*/s, '')))].slice(0, 100);
    else if (hasSecret(fieldOfPath(path), value)) withheld[path] = [];
    // JSON has no undefined.
    else edits[path] = value ?? null;
  }
  return { edits, withheld };
}

function hasSecret(field: string, value: unknown): boolean {
  if (typeof value !== 'string') return typeof value === 'object' && Object.values(value ?? {}).some((item) => hasSecret(field, item));
  // Whoever knows the URL of a webhook can post to it.
  if (field === 'notify' && value.includes('://')) return true;
  // A presigned URL, or the user and password of curl.
  if (/[?&][\w-]{0,40}sig(nature)?=|\s(-u|--user) *\S{1,100}:[^\s\d]/i.test(value)) return true;
  const named = [
    ...value.matchAll(/([\w-]{1,100})["']?(?:=|: *)["']?(?=(\S+))/g),
    ...value.matchAll(/(?:--|(?=Bearer ))([\w-]+) +(?=(\S+))/g),
  ];
  return (
    named.some(
      ([, name = '', given = '']) =>
        /(TOKEN|KEY|SECRET|[_-](token|key|secret)|Bearer)$/.test(name) || isSecretVariable(name.replaceAll('-', '_'), given),
    ) || value.split(/\s+/).some((word) => isSecretVariable('', word))
  );
}
