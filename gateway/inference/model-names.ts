import type { FoundModel } from '#actors/model-pool/model-pool.protocol.ts';

/** Every name that a request may use, with its model: first the models' own names, then the aliases. */
export function withAliases(models: readonly FoundModel[]): [name: string, found: FoundModel][] {
  const names = new Map(models.map((found) => [found.model.name, found]));
  for (const found of models) for (const alias of found.settings?.aliases ?? []) if (!names.has(alias)) names.set(alias, found);
  return [...names];
}
