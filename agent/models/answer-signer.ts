import type { GenerationOutcome } from '#agent/inference/running-generations.ts';
import { hasImages } from '#contract/inference/chat-image.ts';
import type { GenerationRequest } from '#contract/inference/generation.ts';
import type { StagePart } from '#contract/inference/split-plan.ts';
import { imageDigestsOf, requestDigestOf } from '#contract/receipts/request-digest.ts';
import { answerBytes, type AnswerStatement, type SignedAnswer, textDigestOf, tokensDigestOf } from '#contract/receipts/answer-receipt.ts';
import { sha256 } from '#runtime/identity/digest.ts';
import type { KeyPair } from '#runtime/identity/keys.ts';

import type { ModelParts } from './offered-model.ts';

/** The signer: this machine's device id and key. */
export interface Signatory {
  readonly device: string;
  readonly key: Pick<KeyPair, 'sign'>;
}

export interface SignedParts extends ModelParts {
  /** SHA-256 of the loaded projector. */
  readonly projector?: string | undefined;
  /** For a split model: all stages that have taken part so far. */
  readonly stages?: () => StagePart[];
}

export interface SignedWork extends SignedParts {
  readonly generation: string;
  readonly request: GenerationRequest;
}

/** Collects the output of one completion, and signs it at the end. */
export interface AnswerSigner {
  append(tokens: readonly number[], text: string): void;
  /** Null if the completion did not end normally, or the engine does not report what it computed. */
  sign(end: GenerationOutcome): SignedAnswer | null;
}

export function createAnswerSigner(
  { device, key }: Signatory,
  { generation, model, adapter, projector, stages, request }: SignedWork,
): AnswerSigner {
  const { resume, sampling } = request;
  const tokens = [...(resume?.tokens ?? [])];
  let text = '';
  return {
    append(more, piece) {
      for (const token of more) tokens.push(token);
      text += piece;
    },
    sign(end) {
      if (end.outcome === 'failed' || end.outcome === 'cancelled' || end.proof === undefined) return null;
      const statement: AnswerStatement = {
        generation,
        device,
        model,
        ...(adapter && { adapter }),
        ...(stages && { stages: stages() }),
        ...end.proof,
        ...(hasImages(request) && { images: imageDigestsOf(request, sha256), ...(projector !== undefined && { projector }) }),
        request: requestDigestOf(request, sha256),
        seed: sampling.seed,
        temperature: sampling.temperature,
        promptTokens: end.promptTokens,
        tokens: tokensDigestOf(tokens, sha256),
        completionTokens: tokens.length,
        text: textDigestOf(text, sha256),
        tokensFrom: resume?.tokens.length ?? 0,
        textFrom: resume?.textLength ?? 0,
        outcome: end.outcome,
      };
      return { statement, signature: Buffer.from(key.sign(answerBytes(statement))).toString('hex') };
    },
  };
}
