import { SLOW_ASK } from '#actors/ask-deadlines.ts';
import type { ModelsRef } from '#actors/model-pool/model-pool.protocol.ts';
import type { Services } from '#actors/services.ts';
import { areNamesakes, isReservedName } from '#contract/inference/name-rules.ts';
import { refuseWhileUnavailable } from '#runtime/database/connection-errors.ts';
import { GridError } from '#runtime/errors.ts';
import type { ModelSettingsRow } from '#store/stored-models.ts';

/** The model other than `except` that has this alias, with or without the tag `latest`. */
export function ownerOfAlias(alias: string, except: string, all: readonly ModelSettingsRow[]): string | undefined {
  return all.find(({ name, settings }) => name !== except && settings.aliases.some((other) => areNamesakes(other, alias)))?.name;
}

/** Checks the name of a new stored model or server. @throws GridError BAD_REQUEST if it is reserved; CONFLICT if it means another model */
export async function checkNewName(store: Services<'listModelSettings'>['store'], models: ModelsRef, name: string): Promise<void> {
  if (isReservedName(name))
    throw new GridError('BAD_REQUEST', `the name ${name} is reserved in URLs`, { path: 'name', fix: 'choose another name' });
  const owner = ownerOfAlias(name, name, await refuseWhileUnavailable(() => store.listModelSettings()));
  if (owner !== undefined) {
    const fix = `choose another name, or first remove the alias with \`corpgrid models set ${owner} --alias ...\``;
    throw new GridError('CONFLICT', `${name} is an alias of ${owner}`, { path: 'name', fix });
  }
  const known = await models.names(undefined, SLOW_ASK);
  const other = known.find(({ model }) => model.name !== name && areNamesakes(model.name, name))?.model.name;
  if (other !== undefined)
    throw new GridError('CONFLICT', `${name} already means the model ${other}`, { path: 'name', fix: 'choose another name' });
}
