import { DEFAULT_SETTINGS, type ModelSettings, permits } from '#contract/inference/model-settings.ts';

import type { ModelSettingsRow, StoredModelRow } from '../stored-models.ts';

/**
 * A model's settings. For a model with an adapter, they include where its base model may run (`baseLimits`), because its devices also get
 * the base's weights. If the base's name is unknown, the limits of every model with that file apply. Stored `baseLimits` are those of a
 * removed base.
 */
export function withBaseLimits(name: string, models: readonly StoredModelRow[], rows: readonly ModelSettingsRow[]): ModelSettings {
  const settingsOf = (model: string): ModelSettings => rows.find((row) => row.name === model)?.settings ?? DEFAULT_SETTINGS;
  const adapted = models.find((model) => model.name === name);
  if (adapted?.adapter == null) return settingsOf(name);
  const { baseLimits: stored = [], ...own } = settingsOf(name);
  const byBase = new Map(stored.map((limits) => [limits.model, limits]));
  for (const { name: model, sha256, adapter } of models) {
    if (adapter !== null || sha256 !== adapted.sha256 || (own.base ?? model) !== model) continue;
    const { trustedOnly, sites, pools } = settingsOf(model);
    byBase.set(model, { model, ...(trustedOnly && { trustedOnly }), ...(sites && { sites }), ...(pools && { pools }) });
  }
  const baseLimits = [...byBase.values()].filter((limits) => !permits(limits, {}));
  return baseLimits.length === 0 ? own : { ...own, baseLimits };
}

/** The models whose adapter applies to the file of `base`. */
export function adaptersOf(base: StoredModelRow | null | undefined, models: readonly StoredModelRow[]): StoredModelRow[] {
  return base?.adapter === null ? models.filter(({ adapter, sha256 }) => adapter !== null && sha256 === base.sha256) : [];
}
