import type { FoundModel } from '#actors/model-pool/model-pool.protocol.ts';
import type { Principal } from '#actors/tenant/tenant.protocol.ts';
import { isInScope } from '#contract/api/access.ts';
import { withTag } from '#contract/inference/name-rules.ts';
import { GridError } from '#runtime/errors.ts';

/** Ollama ignores letter case, and its default registry and namespace. */
export function isSameName(one: string, other: string): boolean {
  const normal = (name: string): string => withTag(name.toLowerCase()).replace(/^(?:registry\.ollama\.ai\/)?library\//, '');
  return normal(one) === normal(other);
}

/** A key's scopes must match the model's own name, or the alias by which the request names it. */
export function mayCall({ models }: Pick<Principal, 'models'>, name: string, found: FoundModel): boolean {
  return isInScope(models, name) || isInScope(models, found.model.name);
}

/** Every name that this key may use, with its model: first the models' own names, then the aliases. */
export function withAliases(models: readonly FoundModel[], by: Pick<Principal, 'models'>): [name: string, found: FoundModel][] {
  const names = new Map(models.map((found) => [found.model.name, found]));
  for (const found of models) for (const alias of found.settings?.aliases ?? []) if (!names.has(alias)) names.set(alias, found);
  return [...names].filter(([name, found]) => mayCall(by, name, found));
}

/** @throws GridError BAD_REQUEST if the name by which the model was found also means another */
export function checkOneModel({ model: { name }, fixedName, variants }: FoundModel): void {
  const rename = 'Give the models different names on their machines';
  if ((variants?.weights.length ?? 0) > 1)
    throw new GridError('BAD_REQUEST', `The servers of '${name}' have different weights.`, { path: 'model', fix: `${rename}.` });
  if (fixedName === undefined) return;
  throw new GridError('BAD_REQUEST', `The name '${name}' means more than one model.`, {
    path: 'model',
    fix: `${rename}, or call a model without settings by its hash, as in '${fixedName}'. If one has replaced the other, run \`corpgrid models rm ${name}\`.`,
  });
}
