import { describe, expect, it } from 'vitest';

import { traitsOf, traitWords } from '#contract/inference/model-settings.ts';
import {
  SAME_ENGINE_TOLERANCE,
  disputed,
  engineOf,
  MAX_GAP,
  judge,
  MAX_LIKELIHOOD_GAP,
  opinionFromGaps,
  type AuditorFinding,
  toleranceBetween,
  CROSS_ENGINE_TOLERANCE,
} from '#actors/audit/judgement.ts';

const P = 'ab'.repeat(32);
const prompts = { signed: P, computed: P };
const CARD = { name: 'a card', backend: 'cuda', memoryBytes: 1, engine: 'cuda' } as const;
const right = (auditor: string, trusted = false): AuditorFinding => ({ auditor, trusted, right: true, why: 'near' });
const wrong = (auditor: string, trusted = false): AuditorFinding => ({ auditor, trusted, right: false, why: 'far' });

describe('the evaluation of audit gaps', () => {
  it('tolerates a few near ties', () => {
    expect(opinionFromGaps([0, 0, 0.001, 0, 0.0005], 5, prompts)).toMatchObject({ right: true });
    // A model with a nearly uniform token distribution.
    const everywhere = Array.from({ length: 100 }, () => 0.0006);
    expect(opinionFromGaps(everywhere, 100, prompts)).toMatchObject({ right: true });
  });

  it('rejects one large gap, many borderline gaps, missing positions and a different prompt', () => {
    expect(opinionFromGaps([0, 0.021, 0], 3, prompts)).toMatchObject({ right: false, why: expect.stringContaining('token 1') as string });
    expect(opinionFromGaps([0, 0, 5], 3, prompts)).toMatchObject({ right: false, why: expect.stringContaining('its end') as string });
    expect(
      opinionFromGaps(
        Array.from({ length: 100 }, () => MAX_GAP / 2),
        100,
        prompts,
      ),
    ).toMatchObject({ right: false });
    expect(opinionFromGaps([0, 0], 3, prompts)).toMatchObject({ right: false });
    expect(opinionFromGaps([0], 1, { signed: P, computed: undefined })).toMatchObject({ right: false });
  });

  it('detects another model by its log probabilities when all tokens are equal', () => {
    expect(opinionFromGaps([0, 0, 0, MAX_LIKELIHOOD_GAP / 2], 3, prompts)).toMatchObject({ right: true });
    const why = expect.stringContaining('the likelihoods after its last token') as string;
    expect(opinionFromGaps([0, 0, 0, MAX_LIKELIHOOD_GAP * 1.1], 3, prompts)).toMatchObject({ right: false, why });
    expect(opinionFromGaps([0, 0, 0, 0, 0], 3, prompts)).toMatchObject({ right: false });
  });
});

describe('a completion that another device started', () => {
  const [from, places] = [2, 5];

  it('is judged by the part that its last device wrote, and no device is blamed for the rest', () => {
    const found = opinionFromGaps([0, 9, 0, 0, 0], places, prompts, SAME_ENGINE_TOLERANCE, from);
    expect(found).toMatchObject({ right: true, doubt: expect.stringContaining('token 1') as string });
    const judged = judge('d', [{ auditor: 'a', trusted: false, ...found }]);
    expect(judged).toMatchObject({ verdict: 'disputed', reputationUpdates: [{ kind: 'voted' }, { device: 'd', kind: 'agreed' }] });
    expect(judged?.why).toContain('token 1');
  });

  it('may come from another machine class, and is judged as strictly as usual after the move', () => {
    expect(opinionFromGaps([0.3, 0, 0, 0, 0], places, prompts, SAME_ENGINE_TOLERANCE, from).doubt).toBeUndefined();
    expect(opinionFromGaps([0, 0, 0.3, 0, 0], places, prompts, SAME_ENGINE_TOLERANCE, from)).toMatchObject({
      right: false,
      why: expect.stringContaining('token 2') as string,
    });
    expect(opinionFromGaps([0, 0, 0, 0, 0.3], places, prompts, SAME_ENGINE_TOLERANCE, from).why).toContain('its end');
  });
});

describe('an audit by another engine', () => {
  it('identifies the engine by the signed statement, and is strict only if both engines are known', () => {
    const [gpu, processor] = ['llama.cpp b1 linux-x64 cuda', 'llama.cpp b1 linux-x64 cpu'];
    const between = (signed: string, auditor: 'cuda' | 'vulkan' | null | undefined) => toleranceBetween(engineOf(signed, [CARD]), auditor);
    expect([between(gpu, 'cuda'), between(processor, null)]).toEqual([SAME_ENGINE_TOLERANCE, SAME_ENGINE_TOLERANCE]);
    expect([between(gpu, null), between(processor, 'cuda'), between(gpu, 'vulkan')]).toEqual([
      CROSS_ENGINE_TOLERANCE,
      CROSS_ENGINE_TOLERANCE,
      CROSS_ENGINE_TOLERANCE,
    ]);
    expect([between(gpu, undefined), between(processor, undefined)]).toEqual([CROSS_ENGINE_TOLERANCE, CROSS_ENGINE_TOLERANCE]);
  });

  it('includes a replica on the same GPU engine that is partly in main memory', () => {
    const traits = { kvCache: 'q8_0', isOffloaded: true, hasNewAttention: true } as const;
    const signed = ['llama.cpp b1 linux-x64', ...traitWords(traits), 'cuda'].join(' ');
    expect([traitsOf(signed), traitsOf('llama.cpp b1 linux-x64 cuda')]).toEqual([
      traits,
      { kvCache: 'f16', isOffloaded: false, hasNewAttention: false },
    ]);
    expect(engineOf(signed, [CARD])).toBe('cuda');
    expect(toleranceBetween('cuda', 'cuda', true)).toBe(CROSS_ENGINE_TOLERANCE);
  });

  it('is strict with a device that signs for a GPU that is unregistered or cannot run models', () => {
    const signed = 'llama.cpp b1 linux-x64 cuda';
    const { engine: _engine, ...idle } = CARD;
    expect([engineOf(signed, [CARD]), engineOf(signed, []), engineOf(signed, [idle]), engineOf('x vulkan', [CARD])]).toEqual([
      'cuda',
      null,
      null,
      null,
    ]);
    expect(toleranceBetween(engineOf(signed, []), null)).toBe(SAME_ENGINE_TOLERANCE);
  });

  it('tolerates rounding differences, but not an altered token or another model', () => {
    const near = [0, 0.3, 0, 0.02, 0];
    expect([opinionFromGaps(near, 5, prompts).right, opinionFromGaps(near, 5, prompts, CROSS_ENGINE_TOLERANCE).right]).toEqual([
      false,
      true,
    ]);
    expect(opinionFromGaps([0, 4, 0], 3, prompts, CROSS_ENGINE_TOLERANCE).right).toBe(false);
    const everywhere = Array.from({ length: 100 }, () => 0.5);
    expect(opinionFromGaps(everywhere, 100, prompts, CROSS_ENGINE_TOLERANCE).right).toBe(false);
  });
});

describe('the verdict from audit opinions', () => {
  it('accepts another device’s confirmation, and gives a trusted device more weight', () => {
    expect(judge('d', [right('a')])).toMatchObject({
      verdict: 'right',
      reputationUpdates: [{ kind: 'voted' }, { device: 'd', kind: 'agreed' }],
    });
    expect(judge('d', [right('a', true)])?.reputationUpdates[1]).toEqual({ device: 'd', kind: 'audited' });
  });

  it('penalises no device on the opinion of one untrusted auditor', () => {
    expect(judge('d', [wrong('a')])).toBeNull();
    expect(judge('d', [wrong('a', true)])).toMatchObject({
      verdict: 'wrong',
      reputationUpdates: [{ kind: 'voted' }, { device: 'd', kind: 'strike' }],
    });
    expect(disputed([wrong('a')])).toMatchObject({ verdict: 'disputed', reputationUpdates: [] });
  });

  it('does not penalise honest auditors on the opinion of a dishonest first one', () => {
    expect(judge('d', [right('accomplice'), wrong('a')])).toBeNull();
    const caught = judge('d', [right('accomplice'), wrong('a'), wrong('b')]);
    expect(caught).toMatchObject({ verdict: 'wrong' });
    const struck = caught?.reputationUpdates.flatMap((update) => (update.kind === 'strike' ? [update.device] : []));
    expect(struck).toEqual(['d', 'accomplice']);
    expect(disputed([right('accomplice'), wrong('a')]).why).toContain('far');
  });

  it('penalises a device that two auditors reject, and an auditor that two others contradict', () => {
    expect(judge('d', [wrong('a'), wrong('b')])).toMatchObject({ verdict: 'wrong' });
    expect(judge('d', [wrong('a'), right('b')])).toBeNull();
    const framed = judge('d', [wrong('a'), right('b'), right('c')]);
    expect(framed).toMatchObject({ verdict: 'right' });
    expect(framed?.reputationUpdates).toContainEqual(expect.objectContaining({ device: 'a', kind: 'strike' }));
    expect(framed?.reputationUpdates).not.toContainEqual(expect.objectContaining({ device: 'd', kind: 'strike' }));
    const trusted = judge('d', [wrong('a'), right('core', true)]);
    expect(trusted?.reputationUpdates).toContainEqual(expect.objectContaining({ device: 'a', kind: 'strike' }));
    const caught = judge('d', [wrong('a'), right('accomplice'), wrong('c')]);
    expect(caught).toMatchObject({ verdict: 'wrong' });
    expect(caught?.reputationUpdates).toContainEqual(expect.objectContaining({ device: 'accomplice', kind: 'strike' }));
  });
});
