import { describe, expect, it } from 'vitest';

import { mismatchOf } from '#actors/audit/answer-check.ts';
import { createAnswerSigner } from '#agent/models/answer-signer.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import type { SignedAnswer } from '#contract/receipts/answer-receipt.ts';
import { requestDigestOf } from '#contract/receipts/request-digest.ts';
import { verifyAnswerReceipt } from '#contract/receipts/verify-answer.ts';
import { sha256, sha256Hex } from '#runtime/identity/digest.ts';
import { verify } from '#runtime/identity/verify.ts';
import { png } from '#tests/support/png.ts';

import { generateKeyPair, receiptOf, seenAnswer } from './signed-answers.ts';

const [device, grid] = [generateKeyPair(), generateKeyPair()];
const [RED, BLUE] = [png([255, 0, 0]), png([0, 0, 255])];
const sampling = { maxTokens: 4, temperature: 0, topP: 1, seed: 1, stop: [] };

function requestWith(...files: Buffer[]): GenerationRequest {
  const images = files.map((file) => ({ mediaType: 'image/png' as const, data: file.toString('base64'), at: 0 }));
  return { messages: [{ role: 'user', content: 'hi', ...(files.length > 0 && { images }) }], sampling };
}

/** As an engine that reports no tokens signs it. */
function signed(request: GenerationRequest): SignedAnswer {
  const { attempt, device: name, model, text, promptTokens, outcome } = seenAnswer();
  const signer = createAnswerSigner({ device: name, key: device }, { generation: attempt, model, request });
  signer.append([], text);
  const answer = signer.sign({ outcome, promptTokens, completionTokens: 3, retryable: false, proof: { engine: 'upstream vllm' } });
  if (answer === null) throw new Error('it was not signed');
  return answer;
}

describe('the receipt of a completion with images', () => {
  it('has a request digest over the hashes of the images, and that of a text request is unchanged', () => {
    const digest = (message: string): string =>
      sha256Hex(
        Buffer.from(
          `corpgrid.request.v1\0{"messages":[${message}],"sampling":{"maxTokens":4,"seed":1,"stop":[],"temperature":0,"topP":1}}`,
        ),
      );
    expect(requestDigestOf(requestWith(), sha256)).toBe(digest('{"content":"hi","role":"user"}'));
    const withImage = `{"content":"hi","images":[{"at":0,"sha256":"${sha256Hex(RED)}"}],"role":"user"}`;
    expect(requestDigestOf(requestWith(RED), sha256)).toBe(digest(withImage));
  });

  it('is refused by the coordinator for another image, and for a text request that would escape its audit', () => {
    const seen = (request: GenerationRequest) => seenAnswer({ request, tokens: [] });
    const honest = signed(requestWith(RED));
    expect(mismatchOf(honest, seen(requestWith(RED)))).toBeNull();
    expect(mismatchOf(honest, seen(requestWith(BLUE)))).toContain('another request');
    const relabelled = { ...honest, statement: { ...honest.statement, images: [sha256Hex(BLUE)] } };
    expect(mismatchOf(relabelled, seen(requestWith(RED)))).toContain('list of images');
    expect(mismatchOf(signed(requestWith()), seen(requestWith()))).toContain('kind of prompt');
  });

  it('verifies with its images in their order, and warns without them', () => {
    const receipt = receiptOf(grid, device.publicKey, signed(requestWith(RED, BLUE)));
    const verdicts = [[RED, BLUE], [BLUE, RED], [RED]].map((images) => verifyAnswerReceipt(receipt, { sha256, verify }, { images }).ok);
    expect(verdicts).toEqual([true, false, false]);
    expect(verifyAnswerReceipt(receipt, { sha256, verify })).toMatchObject({
      ok: true,
      warnings: expect.arrayContaining([expect.stringContaining('images')]),
    });
  });
});
