import { describe, expect, it } from 'vitest';

import { asOlderAgentsDo } from '#actors/generation/legacy/older-work.ts';
import {
  canAudit,
  requestFor,
  lacksSearchTasks,
  lacksTokenizer,
  receiptOrderFor,
  taskFor,
} from '#actors/device/models/inference-features.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import type { ModelTask } from '#contract/inference/model-task.ts';
import { LOAD_PLANS } from '#contract/inference/model-settings.ts';

const sampling = { maxTokens: 1, temperature: 0, topP: 1, seed: 1, stop: [] };
const audit: ModelTask = { kind: 'audit', request: { prompt: 'a', sampling }, tokens: [1], outcome: 'length', likelihoods: [-1, -2] };
const features = (...names: string[]): ReadonlySet<string> => new Set(names);

describe('a request that samples from unsorted tokens', () => {
  it('goes only to agents that support it, since other sampling would fail an audit', () => {
    const request = { prompt: 'a', sampling: { ...sampling, temperature: 1, unsortedDraws: true } };
    expect(requestFor(request, features('generation-2'))).toBeNull();
    expect(requestFor(request, features('generation-2', 'unsorted-draws'))).toBe(request);
  });
});

describe('a request with more than four stop strings', () => {
  it('goes only to agents that accept them', () => {
    const request = { prompt: 'a', sampling: { ...sampling, stop: ['a', 'b', 'c', 'd', 'e'] } };
    expect(requestFor(request, features('generation-2'))).toBeNull();
    expect(requestFor(request, features())).toBeNull();
    expect(requestFor(request, features('generation-2', 'many-stops'))).toBe(request);
  });
});

describe('a request that includes its stop string', () => {
  it('is only for agents with that feature', () => {
    const request = { prompt: 'a', sampling: { ...sampling, stop: ['END'], includeStop: true } };
    expect(requestFor(request, features('generation-2'))).toBeNull();
    expect(requestFor(request, features('generation-2', 'included-stops'))).toBe(request);
  });
});

describe('a prompt that names control tokens', () => {
  it('goes only to agents that parse them', () => {
    const request = { prompt: '<PRE>a', controlTokens: true, sampling };
    expect(requestFor(request, features('generation-2'))).toBeNull();
    expect(requestFor(request, features('generation-2', 'control-tokens'))).toBe(request);
  });
});

describe('a request for separate reasoning', () => {
  it('goes only to agents that separate it', () => {
    const request = { messages: [{ role: 'user' as const, content: 'a' }], sampling, thinking: 'auto' as const };
    expect(requestFor(request, features('generation-2', 'unsorted-draws'))).toBeNull();
    expect(requestFor(request, features())).toBeNull();
    expect(requestFor(request, features('generation-2', 'thoughts'))).toBe(request);
  });
});

describe('a request that older agents sample differently', () => {
  const older = features('generation-2', 'receipts');
  const newer = features('generation-2', 'receipts', 'added-biases');

  it.each([
    { prompt: 'a', sampling: { ...sampling, logitBias: [{ token: 2, bias: -100 }] } },
    { prompt: 'a', sampling: { ...sampling, frequencyPenalty: 2 }, grammar: 'root ::= [0-9]+' },
  ])('is served by them, but neither signed nor audited (%#)', (request) => {
    expect(requestFor(request, older)).toBe(request);
    expect([receiptOrderFor(request, older), canAudit(request, older)]).toEqual([{}, false]);
    expect([receiptOrderFor(request, newer), canAudit(request, newer)]).toEqual([{ receipt: true }, true]);
  });

  it('does not include a request with penalties alone', () => {
    const request = { prompt: 'a', sampling: { ...sampling, frequencyPenalty: 2 } };
    expect([receiptOrderFor(request, older), canAudit(request, older)]).toEqual([{ receipt: true }, true]);
  });
});

describe('log probabilities of completions', () => {
  it('are requested only from agents that support them', () => {
    expect(receiptOrderFor({ prompt: 'a', sampling }, features())).toEqual({});
    expect(receiptOrderFor({ prompt: 'a', sampling }, features('receipts'))).toEqual({ receipt: true });
    expect(receiptOrderFor({ prompt: 'a', sampling }, features('receipts', 'receipts-2'))).toEqual({ receipt: 2 });
  });

  it('are sent only to auditors that support them', () => {
    const { likelihoods: _likelihoods, ...plain } = audit;
    expect(taskFor(audit, features('receipts'))).toEqual(plain);
    const withText = { ...audit, textFrom: 0 };
    expect(taskFor(withText, features('receipts'))).toEqual(plain);
    expect(taskFor(withText, features('receipts', 'receipts-2'))).toEqual(audit);
    expect(taskFor(withText, features('receipts', 'receipts-2', 'text-audits'))).toBe(withText);
    const other: ModelTask = { kind: 'embedding', inputs: ['a'] };
    expect(taskFor(other, features())).toBe(other);
  });
});

describe('additions for clients', () => {
  const name = 'x'.repeat(65);
  const tool = { name: 'f', parameters: '{}' };
  const call = { id: 'c', name: 'f', arguments: '{}' };
  const withTools = (more: Partial<GenerationRequest['toolUse']>): GenerationRequest => ({
    messages: [],
    sampling,
    toolUse: { tools: [tool], choice: 'auto', parallel: true, ...more },
  });

  it.each<[string, GenerationRequest]>([
    ['repetition-penalty', { prompt: 'a', sampling: { ...sampling, repetition: { penalty: 1.1, window: 64 } } }],
    ['infill', { prompt: 'a', suffix: 'b', sampling }],
    ['long-tool-names', { messages: [], sampling, toolUse: { tools: [{ name, parameters: '{}' }], choice: 'auto', parallel: true } }],
    ['long-tool-names', { messages: [{ role: 'assistant', content: '', toolCalls: [{ id: 'c', name, arguments: '{}' }] }], sampling }],
    ['many-tools', withTools({ tools: Array.from({ length: 129 }, () => tool) })],
    ['many-tools', withTools({ tools: [{ ...tool, description: 'a'.repeat(20_001) }] })],
    ['many-tools', { messages: [{ role: 'assistant', content: '', toolCalls: Array.from({ length: 129 }, () => call) }], sampling }],
    ['free-arguments', withTools({ freeArguments: true })],
  ])('go only to agents with the feature %s', (feature, request) => {
    expect(requestFor(request, new Set(['generation-2']))).toBeNull();
    expect(requestFor(request, new Set(['generation-2', feature]))).toBe(request);
  });

  it('include tokenizer tasks', () => {
    expect(lacksTokenizer({ kind: 'detokenize', tokens: [] }, new Set(['generation-2']))).toBe(true);
    expect(lacksTokenizer({ kind: 'detokenize', tokens: [] }, new Set(['tokenizer']))).toBe(false);
  });

  it('are not audited with an extreme repetition penalty under a grammar', () => {
    const auditor = new Set(['generation-2', 'receipts', 'repetition-penalty']);
    const request = (penalty: number): GenerationRequest => ({
      prompt: 'a',
      sampling: { ...sampling, repetition: { penalty, window: 64 } },
    });
    expect([0.5, 1.3, 5].map((penalty) => canAudit({ ...request(penalty), grammar: 'root ::= "a"' }, auditor))).toEqual([
      false,
      true,
      false,
    ]);
    expect(canAudit(request(5), auditor)).toBe(true);
  });
});

it('an agent that computes a model without flash attention does not audit one that uses it', () => {
  const auditors = [features('receipts', 'generation-2'), features('receipts', 'generation-2', LOAD_PLANS)];
  expect(auditors.map((auditor) => canAudit({ prompt: 'a', sampling }, auditor, { hasNewAttention: true }))).toEqual([false, true]);
});

describe('a task for an agent without `search-tasks`', () => {
  const plain = { kind: 'embedding' as const, inputs: ['a'] };
  const truncated = { ...plain, truncation: { side: 'end' as const } };
  const scored = { kind: 'score-prompt', prompt: 'a', controlTokens: false, alternatives: 1, withEnd: false } as const;

  it('is not sent if the agent would end its session or return an empty vector', () => {
    const tasks = [plain, truncated, { ...plain, inputs: ['a', ''] }, scored];
    expect(tasks.map((task) => lacksSearchTasks(task, new Set()))).toEqual([false, true, true, true]);
    expect(tasks.filter((task) => lacksSearchTasks(task, new Set(['search-tasks'])))).toEqual([]);
  });

  it('is sent without its truncation, as older coordinators send it', () => {
    expect([truncated, plain, scored].map((task) => asOlderAgentsDo({ task }))).toEqual([{ task: plain }, null, null]);
  });
});

it('an agent of version 0.3.0 gets OpenAI’s default limit in place of the server’s own', () => {
  const sampling = { maxTokens: 1_000_000, temperature: 0, topP: 1, seed: 1, stop: [] };
  const older = asOlderAgentsDo({ request: { prompt: 'Once', sampling, givenFields: [], hasServerLimit: true } });
  expect(older).toEqual({ request: { prompt: 'Once', sampling: { ...sampling, maxTokens: 16 } } });
});
