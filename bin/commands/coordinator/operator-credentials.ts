import { existsSync } from 'node:fs';
import { hostname, userInfo } from 'node:os';
import path from 'node:path';

import { note } from '#bin/terminal/print.ts';
import type { Coordinator } from '#coordinator/coordinator.ts';
import { ifPossible, messageOf } from '#runtime/errors.ts';
import { writeDurably } from '#runtime/os/durable-file.ts';
import { readCredentials, type StoredGrid, writeCredentials } from '#sdk/client/credentials.ts';

/** Names the user who runs this process. */
export function operatorName(): string {
  // A container may run under a user id that has no name.
  return ifPossible(() => `${userInfo().username} on ${hostname()}`) ?? `user ${process.getuid?.()} on ${hostname()}`;
}

/**
 * Stores a key for the user who started the coordinator: the first admin key, else the one already stored if it is valid, else a new one.
 *
 * @returns whether commands use this grid by default, which they do unless the user has logged in to another
 */
export async function storeOperatorKey(
  file: string,
  { gridKey, firstKey, tls, operator }: Pick<Coordinator, 'gridKey' | 'firstKey' | 'tls' | 'operator'>,
  { url, dataFolder }: { readonly url: string; readonly dataFolder: string },
): Promise<boolean> {
  const { origin, port } = new URL(url);
  /** A login to this coordinator from before it had TLS would no longer connect. */
  function withTls(grid: StoredGrid): StoredGrid {
    if (tls === undefined || grid.gridKey !== gridKey || !grid.urls.every((old) => old.startsWith('http:') && old.endsWith(`:${port}`)))
      return grid;
    return { ...grid, urls: grid.urls.map((old) => old.replace('http:', 'https:')), pin: tls.pin };
  }
  const before = readCredentials(file).map(withTls);
  // A file that cannot be written must fail before a key is created for it.
  writeCredentials(file, before);
  const stored = before.find((grid) => grid.gridKey === gridKey && (grid.dataFolder !== undefined || grid.urls.includes(url)))?.key;
  const key =
    firstKey ?? (stored !== undefined && (await operator.isValid(stored)) ? stored : await operator.createAdminKey(operatorName()));
  const own = { urls: [origin], key, gridKey, dataFolder, ...(tls && { pin: tls.pin }) };
  const others = readCredentials(file).filter((grid) =>
    grid.dataFolder === undefined
      ? grid.urls.join() !== url
      : grid.dataFolder !== dataFolder && grid.gridKey !== gridKey && existsSync(grid.dataFolder),
  );
  const logins = others.filter((grid) => grid.dataFolder === undefined);
  writeCredentials(file, [...logins, own, ...others.filter((grid) => grid.dataFolder !== undefined)]);
  return logins.length === 0;
}

/** Keeps a first admin key that no login holds in a file of mode 0600. Returns that file if it exists, also from an earlier start. */
export async function keepFirstKey(firstKey: string | null, dataFolder: string): Promise<string | undefined> {
  const file = path.join(dataFolder, 'admin.key');
  try {
    if (firstKey !== null) await writeDurably(file, `${firstKey}\n`);
    return existsSync(file) ? file : undefined;
  } catch (error) {
    note(`the admin key was not stored, so create another with \`corpgrid keys recover\`: ${messageOf(error)}`);
    return undefined;
  }
}
