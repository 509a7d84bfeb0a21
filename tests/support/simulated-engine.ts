import type { StartEngine } from '#agent/inference/engine.ts';
import type { FromHost } from '#agent/inference/host-protocol.ts';
import type { ModelTask } from '#contract/inference/model-task.ts';
import { textDigestOf } from '#contract/receipts/answer-receipt.ts';
import type { Host } from '#runtime/actor/host.ts';
import { sha256 } from '#runtime/identity/digest.ts';

const STEP_MS = 10;
const PROOF = { engine: 'simulated cpu', prompt: 'a'.repeat(64) };

/** The digests that an auditor reports, for a model that writes each token as its number and a space. */
export function auditedTexts({ tokens, textFrom }: Extract<ModelTask, { kind: 'audit' }>): [string, string] {
  const text = tokens.map((token) => `${token} `).join('');
  return [textDigestOf(text.slice(0, textFrom), sha256), textDigestOf(text.slice(textFrom), sha256)];
}

/** The engine of a whole model in virtual time. The token at a position is that position, and every audit agrees. */
export function simulatedEngine({ scheduler }: Host, { memoryBytes = 1, slowdown = (): number => 1 } = {}): StartEngine {
  return (events) => {
    const running = new Set<string>();
    let isAlive = true;
    const later = (run: () => void): void => void scheduler.after(STEP_MS * slowdown(), () => isAlive && run());
    const tell = (message: FromHost): void => later(() => events.onMessage(message));

    function exit(): void {
      later(() => {
        isAlive = false;
        events.onExit('its process ended');
      });
    }

    function step(id: string, from: number, end: number): void {
      const counts = { promptTokens: 1, completionTokens: from };
      if (!running.has(id)) return events.onMessage({ type: 'ended', id, end: { outcome: 'cancelled', ...counts } });
      if (from >= end) return events.onMessage({ type: 'ended', id, end: { outcome: 'length', ...counts, proof: PROOF } });
      events.onMessage({ type: 'tokens', id, from, ids: [from], text: `${from} ` });
      later(() => step(id, from + 1, end));
    }

    return {
      pid: undefined,
      kill: exit,
      send(message) {
        if (message.type === 'load') tell({ type: 'loaded', memoryBytes, contextSize: 512 });
        if (message.type === 'unload') exit();
        if (message.type === 'cancel') running.delete(message.id);
        if (message.type !== 'generate' && message.type !== 'compute') return;
        const { id } = message;
        tell({ type: 'accepted', id });
        if (message.type === 'generate') {
          running.add(id);
          return later(() => step(id, message.request.resume?.tokens.length ?? 0, message.request.sampling.maxTokens));
        }
        const { task } = message;
        const audited = task.kind === 'audit' && { gaps: [...task.tokens.map(() => 0), 0], texts: auditedTexts(task) };
        tell({ type: 'values', id, values: { from: 0, prompt: PROOF.prompt, ...audited } });
        tell({ type: 'ended', id, end: { outcome: 'stop', promptTokens: 1, completionTokens: 0 } });
      },
    };
  };
}
