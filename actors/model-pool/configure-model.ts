import { SLOW_ASK } from '#actors/ask-deadlines.ts';
import type { Services } from '#actors/services.ts';
import { checkLoadable } from '#actors/services/models/model-need.ts';
import { ownerOfAlias } from '#actors/services/models/name-checks.ts';
import { requirePools } from '#actors/services/pools/require-pools.ts';
import { generatesText } from '#contract/inference/model-kind.ts';
import { DEFAULT_SETTINGS, minReplicasOf, type ModelSettings, SamplingDefaults } from '#contract/inference/model-settings.ts';
import { type ConfigureModel, MODEL_LISTS, UPSTREAM_SIZE } from '#contract/inference/models.ts';
import { areNamesakes } from '#contract/inference/name-rules.ts';
import { listAfter } from '#contract/list-change.ts';
import { sortedNames } from '#contract/pools/pool-rules.ts';
import { refuseWhileUnavailable } from '#runtime/database/connection-errors.ts';
import { GridError } from '#runtime/errors.ts';
import { withBaseLimits } from '#store/rules/base-limits.ts';
import { changedList } from '#store/rules/edits.ts';
import type { ModelSettingsRow, StoredModelRow } from '#store/stored-models.ts';

import { chooseContext } from './choose-context.ts';
import type { FoundModel, ModelsRef } from './model-pool.protocol.ts';

/** `split` is the number of machines over which a load request forces the model to be split. Null removes that setting. */
type SettingsChange = ConfigureModel & { readonly split?: number | null };

/**
 * Changes the settings that `change` names, stores them and notifies the models of all coordinators.
 *
 * @param given the model's name or one of its aliases
 * @returns the model's own name and its new settings
 * @throws GridError NOT_FOUND; BAD_REQUEST for a setting that the model cannot have; CONFLICT for an alias that is taken
 */
export async function configureModel(
  { store, models }: { readonly store: Services['store']; readonly models: ModelsRef },
  given: string,
  change: SettingsChange,
): Promise<ModelSettingsRow> {
  const known = await models.names(undefined, SLOW_ASK);
  const served = known.map(({ model }) => model.name);
  const [rows, storedModels] = await refuseWhileUnavailable(() => Promise.all([store.listModelSettings(), store.listStoredModels()]));
  // The settings of a model whose agents are gone can still be changed, so that its aliases can be freed.
  const names = new Set([...served, ...rows.map((row) => row.name)]);
  const name = names.has(given) ? given : rows.find(({ settings }) => settings.aliases.includes(given))?.name;
  if (name === undefined)
    throw new GridError('NOT_FOUND', `there is no model ${given}`, { path: 'name', fix: '`corpgrid models` lists them' });
  const stored = storedModels.find((row) => row.name === name);
  const found = known.find(({ model }) => model.name === name);
  const isServer = found?.isServer === true;
  const takesContext = isServer && (found.isContextAssumed === true || found.settings?.serverContext !== undefined);
  const ofCommand = (takesContext ? (['kvCache'] as const) : (['contextSize', 'kvCache'] as const)).find(
    (key) => isServer && change[key] !== undefined,
  );
  if (ofCommand !== undefined)
    throw new GridError('BAD_REQUEST', `the command of ${name} sets this`, { path: ofCommand, fix: 'run `corpgrid models serve` again' });
  checkLoadSettings(name, stored, isServer ? { ...change, sequences: undefined, contextSize: undefined } : change);
  if (change.kind != null && found !== undefined && found.model.size !== UPSTREAM_SIZE)
    throw new GridError('BAD_REQUEST', `the file of ${name} determines its kind`, { path: 'kind', fix: 'leave out the kind' });
  if (change.template != null && found?.model.size === UPSTREAM_SIZE)
    throw new GridError('BAD_REQUEST', `an upstream applies the chat template of ${name}`, {
      path: 'template',
      fix: 'set it on that server',
    });
  const { topK, minP, repetitionPenalty } = change.sampling ?? {};
  if (found?.takesSampling === false && (topK || minP || (repetitionPenalty ?? 1) !== 1))
    throw new GridError('BAD_REQUEST', `the server of ${name} takes no top_k, min_p or repetition penalty`, {
      path: `sampling.${topK ? 'topK' : minP ? 'minP' : 'repetitionPenalty'}`,
      fix: 'set it on that server',
    });
  if (change.fallback != null) checkFallback(name, change.fallback, known);
  await requirePools(store, listAfter([], change.pools), rows.find((row) => row.name === name)?.settings.pools);

  const settings = await refuseWhileUnavailable(() =>
    store.changeModelSettings(name, (all) => {
      checkAliases(name, listAfter([], change.aliases), served, all);
      const before = all.find((row) => row.name === name)?.settings ?? DEFAULT_SETTINGS;
      const after = changed(before, change, isServer);
      if (change.aliases !== undefined) checkFallbacksOf(name, before, after, all);
      return after;
    }),
  );
  models.configured({ name, settings });
  if (stored === undefined || change.contextSize === undefined) return { name, settings };
  const limited = withBaseLimits(name, storedModels, [{ name, settings }, ...rows]);
  const contextSize =
    change.contextSize === 'auto' ? chooseContext(stored, limited, await models.machines(undefined, SLOW_ASK)) : change.contextSize;
  const row = await refuseWhileUnavailable(() => store.updateStoredModel(stored, { contextSize }));
  if (row !== null) models.stored(row);
  return { name, settings };
}

function changed(before: ModelSettings, change: SettingsChange, isServer: boolean): ModelSettings {
  const { sequences = before.sequences, kvCache = before.kvCache, keepLoaded = before.keepLoaded } = change;
  const minReplicas = change.minReplicas ?? minReplicasOf({ ...before, keepLoaded });
  const values = Object.entries({ ...before.sampling, ...change.sampling }).filter(([, value]) => value !== null);
  const { trustedOnly = before.trustedOnly, split = before.split } = change;
  const { fallback = before.fallback, effort = before.effort, kind = before.kind, contextSize = before.serverContext } = change;
  const { template = before.template, templateVariables = before.templateVariables } = change;
  const listOf = (name: keyof typeof MODEL_LISTS): string[] => changedList(name, MODEL_LISTS[name], before[name], change[name]);
  const sites = listOf('sites');
  const pools = listOf('pools');
  return {
    sequences,
    kvCache,
    sampling: SamplingDefaults.parse(Object.fromEntries(values)),
    ...((change.system ?? before.system) && { system: change.system ?? before.system }),
    ...(effort != null && { effort }),
    ...(templateVariables != null && { templateVariables }),
    ...(template != null && { template }),
    ...(kind != null && { kind }),
    ...(isServer && typeof contextSize === 'number' && { serverContext: contextSize }),
    aliases: listOf('aliases'),
    keepLoaded: minReplicas > 0,
    ...(minReplicas > 1 && { minReplicas }),
    ...(fallback != null && { fallback }),
    ...((change.truncate ?? before.truncate) === true && { truncate: true }),
    ...((change.drafts ?? before.drafts) === false && { drafts: false }),
    ...(trustedOnly === true && { trustedOnly }),
    ...(sites.length > 0 && { sites }),
    ...(pools.length > 0 && { pools: sortedNames(pools) }),
    ...(split != null && { split }),
    ...(before.base !== undefined && { base: before.base }),
    ...(before.baseLimits && { baseLimits: before.baseLimits }),
  };
}

/** @throws GridError BAD_REQUEST for a context, a number of sequences or a cache type that the model cannot have */
export function checkLoadSettings(name: string, stored: Pick<StoredModelRow, 'header'> | undefined, change: ConfigureModel): void {
  const { contextSize, kvCache = 'f16', minReplicas } = change;
  if (minReplicas !== undefined && change.keepLoaded === (minReplicas === 0))
    throw new GridError('BAD_REQUEST', 'keepLoaded and minReplicas contradict each other', { path: 'minReplicas', fix: 'give only one' });
  if (stored === undefined) {
    const path = (['contextSize', 'sequences', 'kvCache'] as const).find((key) => change[key] !== undefined);
    if (path === undefined) return;
    throw new GridError('BAD_REQUEST', `agents offer ${name} themselves, so their own options determine how it is loaded`, {
      path,
      fix: 'start those agents with --context-size and --sequences, or add the file to the grid with `corpgrid models pull`',
    });
  }
  if (change.keepLoaded === true) checkLoadable(name, stored, 'keepLoaded');
  if (minReplicas) checkLoadable(name, stored, 'minReplicas');
  const { contextLength, layout, purpose = 'text' } = stored.header;
  if (typeof contextSize === 'number' && contextSize > (contextLength ?? contextSize)) {
    throw new GridError('BAD_REQUEST', `the model supports a context of ${contextLength} tokens, not ${contextSize}`, {
      path: 'contextSize',
      fix: `ask for a context of at most ${contextLength} tokens`,
    });
  }
  if (kvCache !== 'f16' && (purpose !== 'text' || layout?.canQuantizeCache !== true)) {
    const why = purpose === 'text' ? 'its attention heads are not known to be a multiple of 32 values long' : 'it generates no text';
    throw new GridError('BAD_REQUEST', `the KV cache of ${name} cannot be quantized: ${why}`, { path: 'kvCache', fix: 'use f16' });
  }
}

function checkFallback(name: string, given: string, known: readonly FoundModel[]): void {
  const refusal = (message: string, fix: string): GridError => new GridError('BAD_REQUEST', message, { path: 'fallback', fix });
  const fallback = known.find(({ model, settings }) => model.name === given || settings?.aliases.includes(given));
  if (fallback === undefined) throw refusal(`there is no model ${given}`, '`corpgrid models` lists them');
  if (fallback.model.name === name) throw refusal(`${name} cannot be its own fallback`, 'name another model');
  const unfit = known.find((one) => (one === fallback || one.model.name === name) && !generatesText(one.kind));
  if (unfit !== undefined)
    throw refusal(`${unfit.model.name} is a model for ${unfit.kind}`, 'use a fallback only between models that generate text');
}

/** A fallback may name its model by an alias, and must not come to mean another model. */
function checkFallbacksOf(name: string, before: ModelSettings, after: ModelSettings, all: readonly ModelSettingsRow[]): void {
  const refusal = (message: string, of: string): GridError =>
    new GridError('CONFLICT', message, { path: 'aliases', fix: `change the fallback of ${of} first` });
  if (after.aliases.includes(after.fallback ?? '')) throw refusal(`${name} cannot be its own fallback`, name);
  const removed = before.aliases.filter((alias) => !after.aliases.includes(alias));
  const user = all.find((row) => row.name !== name && removed.includes(row.settings.fallback ?? ''));
  if (user !== undefined) throw refusal(`the alias ${user.settings.fallback} is the fallback of ${user.name}`, user.name);
}

function checkAliases(name: string, aliases: readonly string[], served: readonly string[], all: readonly ModelSettingsRow[]): void {
  for (const alias of aliases) {
    if (served.some((other) => other === alias || (other !== name && areNamesakes(other, alias))))
      throw new GridError('CONFLICT', `${alias} cannot be an alias, because a model has that name`, {
        path: 'aliases',
        fix: 'choose another alias',
      });
    const owner = ownerOfAlias(alias, name, all);
    if (owner === undefined) continue;
    throw new GridError('CONFLICT', `${alias} is already an alias of ${owner}`, {
      path: 'aliases',
      fix: `remove it there first with \`corpgrid models set ${owner} --alias ...\``,
    });
  }
}
