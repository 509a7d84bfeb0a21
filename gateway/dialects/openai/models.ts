import { knownContext } from '#actors/model-pool/found-models.ts';
import { listsImages } from '#actors/model-pool/image-support.ts';
import type { FoundModel } from '#actors/model-pool/model-pool.protocol.ts';
import type { ModelKind } from '#contract/inference/model-kind.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';

/** OpenAI's form of `GET /v1/models`. OpenAI itself has only the first four fields. */

export interface ModelObject {
  readonly id: string;
  readonly object: 'model';
  /** Seconds since 1970 when the grid first saw the model. */
  readonly created: number;
  readonly owned_by: string;
  /** Changes with the model's file, and with the settings that influence its answers at temperature 0. */
  readonly fingerprint: string;
  /** False if the grid does not provide the weights. They may then change while the fingerprint stays the same. */
  readonly weights_identified: boolean;
  /** The digest or size that the model's servers list now, if they agree. */
  readonly listed_weights?: string | undefined;
  /** The tokens of prompt and completion together. Null if the model's server has not reported them. */
  readonly context_length: number | null;
  /** Null if no device has reported it, and no admin has set it. */
  readonly kind: ModelKind | null;
  readonly input_modalities: readonly ('text' | 'image' | 'audio')[];
}

export function fingerprintOf(found: Pick<FoundModel, 'model' | 'settings' | 'definition'>): string {
  const { model, settings, definition = model.sha256 } = found;
  const { kvCache, sampling, system, effort, template, templateVariables } = settings;
  const truncatedAt = settings.truncate && model.contextSize;
  // The other fields of sampling do not change an answer at temperature 0.
  const penalties = [sampling?.frequencyPenalty, sampling?.presencePenalty, sampling?.repetitionPenalty];
  const traits = { model: definition, kvCache, penalties, system, effort, template, templateVariables, truncatedAt };
  return sha256Hex(Buffer.from(JSON.stringify(traits))).slice(0, 16);
}

/** @param name the model's own, or an alias */
export function modelObject(name: string, { model, createdAt, kind, ...found }: Omit<FoundModel, 'pool'>): ModelObject {
  return {
    id: name,
    object: 'model',
    created: Math.floor(createdAt / 1_000),
    owned_by: 'corpgrid',
    fingerprint: fingerprintOf({ model, ...found }),
    weights_identified: found.hasUnidentifiedWeights !== true,
    ...(found.variants?.weights.length === 1 && { listed_weights: found.variants.weights[0] }),
    context_length: knownContext({ model, ...found }) ?? null,
    kind: kind ?? null,
    input_modalities: kind === 'transcription' ? ['audio'] : listsImages(found) ? ['text', 'image'] : ['text'],
  };
}

export function modelList(models: readonly ModelObject[]): { readonly object: 'list'; readonly data: readonly ModelObject[] } {
  return { object: 'list', data: models };
}
