import { describe, expect, it } from 'vitest';

import { canAudit } from '#actors/device/models/inference-features.ts';
import { withSystem } from '#tests/support/actors.ts';

import { session } from '../device/scene.ts';
import { heldDevice, LOST, REQUEST, setUp, uuid } from './scene.ts';

const UNFIT = { outcome: 'failed', code: 'UNSUPPORTED', reason: 'it cannot do that', completionTokens: 0 } as const;
const TOO_OLD = { ...UNFIT, tooOld: true } as const;
const DRAWS = { ...REQUEST, sampling: { ...REQUEST.sampling, temperature: 1, unsortedDraws: true } };

describe('a completion of an agent that always sorts tokens before sampling', () => {
  it('keeps that sampling method, also after a move', async () => {
    await withSystem(async (stage) => {
      const [old, young] = [heldDevice(stage, 'a'), heldDevice(stage, 'b')];
      const play = await setUp(stage, [old, young]);
      play.ask(1, 'key', {}, { work: { request: DRAWS } });
      await stage.host.settle();
      expect(old.asked.map(({ request }) => request.sampling.unsortedDraws)).toEqual([true]);
      old.end(TOO_OLD);
      await stage.host.settle();
      const asked = [...old.asked.slice(1), ...young.asked];
      expect(asked.map(({ request }) => request.sampling)).toEqual([{ ...REQUEST.sampling, temperature: 1 }]);
      const [first, second] = old.asked.length > 1 ? [old, young] : [young, old];
      first.emit(2);
      await stage.host.settle();
      first.end(LOST);
      await stage.host.settle();
      expect(second.asked.at(-1)?.request).toMatchObject({ resume: { tokens: [100, 101] }, sampling: { temperature: 1 } });
      expect(second.asked.at(-1)?.request.sampling).not.toHaveProperty('unsortedDraws');
      expect(second.asked.at(-1)?.generation).not.toBe(uuid(1));
    });
  });

  it('is not continued by such an agent when another began it', async () => {
    await withSystem(async (stage) => {
      const [young, old] = [heldDevice(stage, 'a'), heldDevice(stage, 'b')];
      const play = await setUp(stage, [young, old]);
      play.ask(1, 'key', {}, { work: { request: DRAWS } });
      await stage.host.settle();
      young.emit(2);
      await stage.host.settle();
      young.end(LOST);
      await stage.host.settle();
      expect(old.asked[0]?.request.sampling.unsortedDraws).toBe(true);
      old.end(TOO_OLD);
      await stage.host.advance(5_000);
      expect(young.asked.at(-1)?.request).toMatchObject({ resume: { tokens: [100, 101] }, sampling: { unsortedDraws: true } });
    });
  });
});

describe('the tenant of a prompt', () => {
  it.each([
    { features: ['generation-2', 'tenant-caches'], told: 't', cachedTokens: 2 },
    { features: ['generation-2'], told: undefined, cachedTokens: 0 },
  ])(
    'is sent to agents that isolate prompts, and cache hits of other agents are not reported (%#)',
    async ({ features, told, cachedTokens }) => {
      await withSystem(async (stage) => {
        const { device, sent } = session(stage, { features });
        const play = await setUp(stage, [{ ...heldDevice(stage, 'a'), name: 'one', ref: device }]);
        const seen = play.ask(1);
        play.ask(
          2,
          'key',
          {},
          { work: { task: { kind: 'embedding', inputs: ['a'] } }, usage: { tenant: 'grid', apiKey: 'k' }, tenant: 't' },
        );
        await stage.host.settle();
        expect(sent.flatMap((message) => (message.type === 'generate' || message.type === 'compute' ? [message.tenant] : []))).toEqual([
          told,
          told,
        ]);
        const counts = { promptTokens: 3, completionTokens: 0, cachedTokens: 2, retryable: false };
        device.fromAgent({ message: { type: 'generationEnded', generation: uuid(1), outcome: 'stop', ...counts }, consumed() {} });
        await stage.host.settle();
        expect(seen.result).toMatchObject({ cachedTokens });
      });
    },
  );
});

describe('a completion of an agent that does not separate reasoning', () => {
  const messages = [
    { role: 'assistant' as const, content: 'b', thoughts: 'c' },
    { role: 'user' as const, content: 'a' },
  ];

  it('is requested in the format of older coordinators', async () => {
    await withSystem(async (stage) => {
      const old = heldDevice(stage, 'a');
      const play = await setUp(stage, [old]);
      play.ask(1, 'key', {}, { work: { request: { ...DRAWS, messages, thinking: 'auto' } } });
      await stage.host.settle();
      old.end(TOO_OLD);
      await stage.host.settle();
      expect(old.asked.at(-1)?.request).toEqual({
        ...REQUEST,
        messages: [{ role: 'assistant', content: 'b' }, { role: 'user', content: 'a' }],
        sampling: { ...REQUEST.sampling, temperature: 1 },
      }); // prettier-ignore
    });
  });

  it('is requested by the device’s session, which knows the agent’s version', async () => {
    await withSystem(async (stage) => {
      const { device, sent } = session(stage, { features: ['generation-2'] });
      const play = await setUp(stage, [{ ...heldDevice(stage, 'a'), name: 'one', ref: device }]);
      play.ask(1, 'key', {}, { work: { request: { ...DRAWS, messages, thinking: 'auto' } } });
      await stage.host.settle();
      const asked = sent.filter(({ type }) => type === 'generate');
      expect(asked).toMatchObject([{ messages: [{ content: 'b' }, { content: 'a' }] }]);
      expect(asked[0]).not.toHaveProperty('thinking');
    });
  });

  it('is not used for an engine that lacks a different feature', async () => {
    await withSystem(async (stage) => {
      const [one, other] = [heldDevice(stage, 'a'), heldDevice(stage, 'b')];
      const play = await setUp(stage, [one, other]);
      const request = { ...DRAWS, messages, thinking: 'auto' as const };
      play.ask(1, 'key', {}, { work: { request } });
      await stage.host.settle();
      one.end(UNFIT);
      await stage.host.settle();
      expect([one, other].map(({ asked }) => asked.map((each) => each.request))).toEqual([[request], [request]]);
    });
  });

  it('is not used for a request that sets a reasoning effort', async () => {
    await withSystem(async (stage) => {
      const old = heldDevice(stage, 'a');
      const play = await setUp(stage, [old]);
      play.ask(1, 'key', {}, { work: { request: { ...REQUEST, messages, thinking: 'none' } } });
      await stage.host.settle();
      old.end(TOO_OLD);
      await stage.host.settle();
      expect(old.asked).toHaveLength(1);
    });
  });
});

describe("a completion with the model's own template", () => {
  const tool = { name: 'f', parameters: '{}' };
  const generic = {
    ...REQUEST,
    thinking: 'auto',
    grammar: 'root ::= "a"',
    toolUse: { tools: [tool], choice: 'auto', parallel: true },
  } as const;
  const native = { ...generic, nativeTemplate: true, toolUse: { ...generic.toolUse, tools: [{ ...tool, strict: true }] } } as const;
  const OLD = ['generation-2', 'thoughts', 'receipts'];

  it('uses the generic format if it starts on an older agent', async () => {
    await withSystem(async (stage) => {
      const { device, sent } = session(stage, { features: OLD });
      const play = await setUp(stage, [{ ...heldDevice(stage, 'a'), name: 'one', ref: device }]);
      play.ask(1, 'key', {}, { work: { request: native } });
      await stage.host.settle();
      const asked = sent.filter(({ type }) => type === 'generate');
      expect(asked).toMatchObject([generic]);
      expect(JSON.stringify(asked)).not.toMatch(/nativeTemplate|strict/);
    });
  });

  it('gets the grammar with ordered arguments on an agent without free-arguments, which audits no other', async () => {
    const free = { ...native, toolUse: { ...native.toolUse, freeArguments: true } } as const;
    const features = [...OLD, 'native-templates'];
    await withSystem(async (stage) => {
      const { device, sent } = session(stage, { features });
      const play = await setUp(stage, [{ ...heldDevice(stage, 'a'), name: 'one', ref: device }]);
      play.ask(1, 'key', {}, { work: { request: free } });
      await stage.host.settle();
      const asked = sent.filter(({ type }) => type === 'generate');
      expect(asked).toMatchObject([native]);
      expect(JSON.stringify(asked)).not.toMatch(/freeArguments|reportsPrompt/);
    });
    expect([features, [...features, 'free-arguments']].map((each) => canAudit(free, new Set(each)))).toEqual([false, true]);
  });

  it('keeps its request when it moves, and is neither continued nor audited by an older agent', async () => {
    await withSystem(async (stage) => {
      const young = heldDevice(stage, 'a');
      const { device, sent } = session(stage, { features: OLD });
      const play = await setUp(stage, [young, { ...heldDevice(stage, 'b'), name: 'one', ref: device }]);
      play.ask(1, 'key', {}, { work: { request: native } });
      await stage.host.settle();
      young.emit(2);
      await stage.host.settle();
      young.end(LOST);
      await stage.host.advance(5_000);
      expect(sent.filter(({ type }) => type === 'generate')).toEqual([]);
      expect(young.asked.at(-1)?.request).toMatchObject({ ...native, resume: { tokens: [100, 101] } });
    });
    expect([OLD, [...OLD, 'native-templates']].map((features) => canAudit(native, new Set(features)))).toEqual([false, true]);
  });
});

describe('a text completion that keeps its first space', () => {
  const plain = { prompt: 'Once upon a', sampling: REQUEST.sampling };
  const continued = { ...plain, continuesPrompt: true } as const;
  const OLD = ['generation-2', 'receipts'];

  it.each([
    ['keeps the space on an agent with the feature', [...OLD, 'continued-prompts'], true],
    ['drops the space if it starts on an older agent', OLD, undefined],
  ])('%s', async (_title, features, continuesPrompt) => {
    await withSystem(async (stage) => {
      const { device, sent } = session(stage, { features });
      const play = await setUp(stage, [{ ...heldDevice(stage, 'a'), name: 'one', ref: device }]);
      play.ask(1, 'key', {}, { work: { request: continued } });
      await stage.host.settle();
      const asked = sent.filter((message) => message.type === 'generate');
      expect(asked).toMatchObject([plain]);
      expect(asked[0]?.continuesPrompt).toBe(continuesPrompt);
    });
  });

  it('is not audited by an older agent, which would decode another text', () => {
    expect([canAudit(continued, new Set(OLD)), canAudit(plain, new Set(OLD))]).toEqual([false, true]);
  });
});

it.each([
  { agent: 'an agent that knows drafts', features: ['generation-2', 'drafts'], drafts: true },
  { agent: 'an older agent', features: ['generation-2'], drafts: undefined },
])('a completion with drafts continues on $agent', async ({ features, drafts }) => {
  await withSystem(async (stage) => {
    const first = heldDevice(stage, 'a');
    const { device, sent } = session(stage, { features });
    const play = await setUp(stage, [first, { ...heldDevice(stage, 'b'), name: 'one', ref: device }]);
    play.ask(1, 'key', {}, { drafts: true });
    await stage.host.settle();
    first.emit(2);
    await stage.host.settle();
    first.end(LOST);
    await stage.host.settle();
    const asked = sent.filter((message) => message.type === 'generate');
    expect(asked.map((message) => [message.resume?.tokens, message.drafts])).toEqual([[[100, 101], drafts]]);
  });
});

it('a last resort gets a completion only when no other device can take it', async () => {
  await withSystem(async (stage) => {
    const old = heldDevice(stage, 'a');
    const young = heldDevice(stage, 'b');
    const play = await setUp(stage, [old, young]);
    play.ask(1, 'key', {}, { lastResorts: [old.name] });
    await stage.host.settle();
    expect([old.asked.length, young.asked.length]).toEqual([0, 1]);
    young.end(UNFIT);
    await stage.host.settle();
    expect(old.asked).toHaveLength(1);
  });
});
