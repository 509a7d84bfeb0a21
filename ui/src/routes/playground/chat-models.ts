import { kindOf } from '#contract/inference/model-kind.ts';
import type { SamplingDefaults } from '#contract/inference/model-settings.ts';
import type { ModelReport } from '#contract/inference/models.ts';

import type { GridHttp } from '../../live/grid-http.ts';
import { counted, percent } from '../../parts/format.ts';
import { isArriving } from '../models/model-state.ts';
import type { Conversation } from './conversation.ts';

export interface ChatModel {
  readonly name: string;
  /** This field and the next are unknown to a key that may only call models. */
  readonly mode?: Conversation['mode'];
  readonly defaults?: SamplingDefaults;
  /** What a request for it is waiting for now. */
  readonly wait?: string;
}

export function waitText({ replicas, queued, waiting }: Pick<ModelReport, 'replicas' | 'queued' | 'waiting'>): string {
  if (waiting !== undefined) return `Waiting, because ${waiting.reason}`;
  if (replicas.some(({ state }) => state === 'ready'))
    return queued > 0 ? `Waiting for a free slot, with ${counted(queued, 'request')} in the queue` : 'The model is reading the prompt';
  const arriving = replicas.find(isArriving);
  if (arriving === undefined) return 'Looking for a device that can load the model';
  const share = arriving.progress === undefined ? '' : `: ${percent(arriving.progress, 1)}`;
  if (arriving.state === 'downloading') return `A device is downloading the model${share}`;
  return `A device is loading the model${share || '. For its first model it also installs the inference engine, which can take minutes'}`;
}

/** The models that generate text, loaded ones first. Without `mayReadReports` it lists all that read text. */
export async function listChatModels(http: Pick<GridHttp, 'models' | 'callableModels'>, mayReadReports: boolean): Promise<ChatModel[]> {
  if (!mayReadReports) return (await http.callableModels()).data.flatMap(({ id, kind }) => (kind === 'transcription' ? [] : { name: id }));
  const models = (await http.models()).flatMap((model) => {
    const { name, facts, settings, replicas } = model;
    const mode = model.kind ?? kindOf(facts);
    const isReady = replicas.some(({ state }) => state === 'ready');
    return mode === 'chat' || mode === 'text' ? { name, mode, defaults: settings.sampling, wait: waitText(model), isReady } : [];
  });
  return models.sort((a, b) => Number(b.isReady) - Number(a.isReady));
}
