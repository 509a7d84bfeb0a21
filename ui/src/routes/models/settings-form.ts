import { minReplicasOf, type ModelSettings } from '#contract/inference/model-settings.ts';
import { type ConfigureModel, ContextSize, type ModelReport } from '#contract/inference/models.ts';

import { edited } from '../../parts/form/edited.ts';
import { namesOf } from '../../parts/name-list.ts';
import { SAMPLING_KEYS, type SamplingKey } from './sampling-fields.ts';

/** The fields of the settings form. Null is an empty field. */
export interface SettingsValues {
  contextSize: number | null;
  sequences: number | null;
  kvCache: ModelSettings['kvCache'];
  sampling: Record<SamplingKey, number | null>;
  system: string;
  aliases: string;
  minReplicas: number | null;
  fallback: string;
  truncate: boolean;
  drafts: boolean;
  trustedOnly: boolean;
  sites: string;
  pools: string;
}

export function valuesOf({ contextSize, settings }: Pick<ModelReport, 'contextSize' | 'settings'>): SettingsValues {
  const { sequences, kvCache, aliases, drafts = true, trustedOnly = false, sites = [], pools = [] } = settings;
  const sampling = Object.fromEntries(SAMPLING_KEYS.map((key) => [key, settings.sampling[key] ?? null])) as SettingsValues['sampling'];
  return {
    contextSize,
    sequences,
    kvCache,
    sampling,
    system: settings.system ?? '',
    aliases: aliases.join(', '),
    minReplicas: minReplicasOf(settings),
    fallback: settings.fallback ?? '',
    truncate: settings.truncate === true,
    drafts,
    trustedOnly,
    sites: sites.join(', '),
    pools: pools.join(', '),
  };
}

/** Only the edited fields, so that saving does not undo what another administrator changed since the form was filled. */
export function changeOf(before: SettingsValues, after: SettingsValues): ConfigureModel {
  const sampling = edited(before.sampling, after.sampling);
  return { ...edited(requestOf(before), requestOf(after)), ...(Object.keys(sampling).length > 0 && { sampling }) };
}

function requestOf({ sampling: _sampling, ...values }: SettingsValues) {
  return {
    ...values,
    contextSize: values.contextSize ?? ('auto' as const),
    aliases: namesOf(values.aliases),
    minReplicas: values.minReplicas ?? 0,
    fallback: values.fallback.trim() || null,
    sites: values.sites.split(',').flatMap((site) => site.trim() || []),
    pools: namesOf(values.pools),
  };
}

/** The query of the fit route for a change; empty if it does not affect memory. A half-typed context is left out. */
export function fitQueryOf({ contextSize, sequences, kvCache }: ConfigureModel): string {
  return new URLSearchParams({
    ...(ContextSize.safeParse(contextSize).success && { contextSize: String(contextSize) }),
    ...(sequences !== undefined && { sequences: String(sequences ?? 'auto') }),
    ...(kvCache !== undefined && { kvCache }),
  }).toString();
}
