import { existsSync } from 'node:fs';
import { hostname, userInfo } from 'node:os';

import type { Coordinator } from '#coordinator/coordinator.ts';
import { ifPossible } from '#runtime/errors.ts';
import { readCredentials, writeCredentials } from '#sdk/client/credentials.ts';

/** Names the user who runs this process. */
export function operatorName(): string {
  // A container may run under a user id that has no name.
  return ifPossible(() => `${userInfo().username} on ${hostname()}`) ?? `user ${process.getuid?.()} on ${hostname()}`;
}

/**
 * Stores a key for the user who started the coordinator: the one already stored if it is valid, else the first admin key, else a new one.
 *
 * @returns whether commands use this grid by default, which they do unless the user has logged in to another
 */
export async function storeOperatorKey(
  file: string,
  { gridKey, firstKey, tls, operator }: Pick<Coordinator, 'gridKey' | 'firstKey' | 'tls' | 'operator'>,
  { url, dataFolder }: { readonly url: string; readonly dataFolder: string },
): Promise<boolean> {
  const before = readCredentials(file);
  // A file that cannot be written must fail before a key is created for it.
  writeCredentials(file, before);
  const stored = before.find((grid) => grid.gridKey === gridKey && (grid.dataFolder !== undefined || grid.urls.includes(url)))?.key;
  const key =
    stored !== undefined && (await operator.isValid(stored)) ? stored : (firstKey ?? (await operator.createAdminKey(operatorName())));
  const own = { urls: [new URL(url).origin], key, gridKey, dataFolder, ...(tls && { pin: tls.pin }) };
  const others = readCredentials(file).filter((grid) =>
    grid.dataFolder === undefined
      ? grid.urls.join() !== url
      : grid.dataFolder !== dataFolder && grid.gridKey !== gridKey && existsSync(grid.dataFolder),
  );
  const logins = others.filter((grid) => grid.dataFolder === undefined);
  writeCredentials(file, [...logins, own, ...others.filter((grid) => grid.dataFolder !== undefined)]);
  return logins.length === 0;
}
