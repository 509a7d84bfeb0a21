import type { FoundModel } from '#actors/model-pool/model-pool.protocol.ts';
import type { Services } from '#actors/services.ts';
import { canonicalJson } from '#runtime/identity/canonical.ts';
import { sha256Hex } from '#runtime/identity/digest.ts';
import type { CalledModel, JobRow } from '#store/rows.ts';

/** A model's name can mean another model later, so a job records those that it calls, and those behind the results that it takes. */

/** @param name as the request has it, which may be an alias */
export function calledModel(name: string, found: Pick<FoundModel, 'model' | 'settings' | 'definition'>): CalledModel {
  const { model, settings, definition = model.sha256 } = found;
  const { kind, kvCache, sampling, system, effort, templateVariables, template, truncate } = settings;
  const answering = [model.contextSize, kind, kvCache, sampling, system, effort, templateVariables, template, truncate];
  return { name, sha256: definition, settings: sha256Hex(Buffer.from(canonicalJson(JSON.parse(JSON.stringify(answering))))) };
}

/** Recorded for any name that was not found, because the model may exist later. */
export const MISSING_MODEL: CalledModel = { name: '', sha256: '', settings: '' };

/** Why the models of an earlier job may now answer otherwise, or null. */
export async function modelChange({ findModel }: Pick<Services, 'findModel'>, { spec, calledModels }: JobRow): Promise<string | null> {
  if (spec.network?.grid !== true) return null;
  if (calledModels === undefined) return 'it has no record of the models that it called';
  for (const { name, sha256, settings } of calledModels) {
    if (sha256 === MISSING_MODEL.sha256) return 'it asked for a model that did not exist';
    const found = await findModel?.(name);
    if (found == null || calledModel(name, found).sha256 !== sha256) return `the model ${name} was replaced or removed`;
    if (found.hasUnidentifiedWeights === true) return `it called the model ${name}, whose weights the grid cannot identify`;
    if (calledModel(name, found).settings !== settings) return `the settings of the model ${name} changed`;
  }
  return null;
}

/** Why a retry would mix the answers of two models, or null. Other settings are allowed, because they may be the fix of the failure. */
export async function modelReplacement({ findModel }: Pick<Services, 'findModel'>, { calledModels = [] }: JobRow): Promise<string | null> {
  for (const { name, sha256 } of calledModels) {
    const found = await findModel?.(name);
    if (found != null && calledModel(name, found).sha256 !== sha256) return `the model ${name} was replaced`;
  }
  return null;
}
