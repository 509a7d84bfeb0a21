import { describe, expect, it } from 'vitest';

import { ConfigureModel } from '#contract/inference/models.ts';
import { inventModel, inventReplica } from '#tests/support/invented-models.ts';

import { modelState, placementsOf } from '../../../../ui/src/routes/models/model-state.ts';
import { waitText } from '../../../../ui/src/routes/playground/chat-models.ts';
import { changeOf, fitQueryOf, valuesOf } from '../../../../ui/src/routes/models/settings-form.ts';

it.each([
  ['ready on 2 devices', { replicas: [inventReplica('ready'), inventReplica('ready'), inventReplica('loading')] }],
  ['downloading 42 %', { replicas: [inventReplica('downloading', { progress: 0.425 })] }],
  ['could not be loaded', { replicas: [inventReplica('failed')] }],
  ['loads on first request', {}],
  ['loads on first request', { stored: false, fitsOn: [], replicas: [inventReplica('offered')] }],
  ['fits on no device', { fitsOn: [] }],
  ['no device offers it', { stored: false, fitsOn: [] }],
])('describes a model as "%s"', (text, fields) => {
  expect(modelState(inventModel('m', fields)).text).toBe(text);
});

it('describes where a replica lies', () => {
  const replica = inventReplica('ready', { engine: 'cuda', memoryBytes: 2 ** 33, cpuBytes: 2 ** 30 });
  expect(placementsOf(replica)).toEqual([{ device: replica.device, detail: 'cuda, 8 GiB, and 1 GiB of main memory' }]);
});

describe('the settings form', () => {
  const model = inventModel('m');
  const before = valuesOf({ ...model, settings: { ...model.settings, sequences: 2, sampling: { topK: 20, minP: 0.1 } } });

  it('sends only the edited fields, and restores defaults for emptied ones', () => {
    expect(changeOf(before, before)).toEqual({});
    expect(changeOf(before, { ...before, drafts: false })).toEqual({ drafts: false });
    const after = {
      ...before,
      contextSize: null,
      sequences: null,
      aliases: ' a,b  c, ',
      sampling: { ...before.sampling, topK: null, temperature: 0 },
    };
    const change = ConfigureModel.parse(changeOf(before, after));
    expect(change).toEqual({
      contextSize: 'auto',
      sequences: null,
      aliases: { add: ['a', 'b', 'c'], remove: [] },
      sampling: { topK: null, temperature: 0 },
    });
    expect(fitQueryOf(change)).toBe('sequences=auto');
  });
});

it('says what a request in the playground waits for', () => {
  const wait = (queued: number, ...replicas: ReturnType<typeof inventReplica>[]): string => waitText({ queued, replicas });
  expect(wait(1, inventReplica('offered'))).toBe('Looking for a device that can load the model');
  expect(wait(1, { ...inventReplica('downloading'), progress: 0.4 })).toBe('A device is downloading the model: 40 %');
  expect(wait(1, inventReplica('loading'))).toContain('installs the inference engine');
  expect(wait(3, inventReplica('loading'), inventReplica('ready'))).toContain('3 requests in the queue');
  expect(wait(0, inventReplica('ready'))).toBe('The model is reading the prompt');
});
