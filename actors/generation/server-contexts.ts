import type { FoundModel } from '#actors/model-pool/model-pool.protocol.ts';

/** Which replicas of a model have less than its context, which is the largest of them. */

function contextsDiffer({ variants }: FoundModel): boolean {
  return variants !== undefined && variants.contextSizes.length + Number(variants.hasUnknownContext) > 1;
}

/** The devices with the model's context. Undefined if all have it. */
export function largestServersOf(found: FoundModel): string[] | undefined {
  if (!contextsDiffer(found)) return undefined;
  return found.variants?.servers.flatMap(({ device, contextSize }) => (contextSize < found.model.contextSize ? [] : device));
}

/** The devices whose context is below this many tokens, or else may be below the model's. */
export function smallerServersOf(found: FoundModel, tokens: number | undefined): string[] {
  const needed = Math.min(tokens ?? Infinity, found.model.contextSize);
  const servers = contextsDiffer(found) ? (found.variants?.servers ?? []) : [];
  return servers.flatMap(({ device, contextSize }) => (contextSize < needed && (contextSize > 0 || tokens === undefined) ? device : []));
}

/** By device, the contexts that are known to be below the model's. */
export function smallerContextsOf({ model, variants }: FoundModel): Map<string, number> {
  const smaller = variants?.servers.filter(({ contextSize }) => contextSize > 0 && contextSize < model.contextSize);
  return new Map(smaller?.map(({ device, contextSize }) => [device, contextSize]));
}
