import { createHttpClient } from '#agent/inference/http-engine/http-client.ts';
import { describeCards, type ListedModel, modelCards } from '#agent/inference/upstream/upstream-models.ts';
import { rootOf } from '#agent/inference/upstream/upstream-traits.ts';

/** @param url up to and including `/v1` */
export async function upstreamModels(url: string, key: string | undefined): Promise<ListedModel[]> {
  return describeCards(createHttpClient(rootOf(url), key), await modelCards(createHttpClient(url, key)));
}
