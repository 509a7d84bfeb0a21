import { existsSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';

import { ALIKE } from '#actors/audit/judgement.ts';

import { measureForgeries } from './audit/forgeries.ts';
import { honestAnswers } from './audit/honest-answers.ts';
import { largerModel } from './audit/larger-model.ts';
import { type Variant, VARIANTS, writeVariant } from './audit/model-variants.ts';
import type { Benchmark, Findings } from './benchmark.ts';
import { writeRandomModel } from './inference/random-model.ts';

const FOLDERS = [process.env['CORPGRID_TEST_MODELS'], '../shared/models', '../../shared/models'];
const TRAINED = 'stories260K.gguf';
const HASH = 'aa'.repeat(32);

const CAUGHT = { atLeast: 0.99 };
const TARGETS: Findings['targets'] = {
  falseAlarms: { atMost: 0 },
  largerFalseAlarms: { atMost: 0 },
  prunedCaught: CAUGHT,
  retrainedCaught: CAUGHT,
  fourBitsCaught: CAUGHT,
  eightBitsCaught: CAUGHT,
  alteredCaught: CAUGHT,
  steeredCaught: CAUGHT,
  rewordedCaught: CAUGHT,
  halvedCaught: CAUGHT,
  prunedCaughtOfEightBits: CAUGHT,
  retrainedCaughtOfEightBits: CAUGHT,
  fourBitsCaughtOfEightBits: CAUGHT,
  alteredCaughtOfEightBits: CAUGHT,
  honestAccepted: { atLeast: 1 },
  forgedRefused: CAUGHT,
  replayedRefused: CAUGHT,
  auditToAnswer: { atMost: 0.65 },
};

/**
 * Audits honest and fraudulent completions of a trained model with the grid's own rules, and measures an audit's cost on a larger model.
 */
export const audit: Benchmark = {
  about: 'false alarms and detected forgeries of completion audits, and the cost of an audit beside the completion',
  inParts: true,
  async run({ quick, note, share }) {
    const folder = await mkdtemp(path.join(os.tmpdir(), 'corpgrid-audit-'));
    try {
      const random = path.join(folder, 'random.gguf');
      writeRandomModel(random);
      const { auditToAnswer, figures } = await largerModel(random, HASH, { rounds: quick ? 1 : 20, share });
      note(`an audit takes ${auditToAnswer} of the time of its completion`);
      const ratios = { auditToAnswer };
      const trained = FOLDERS.map((each) => each && path.resolve(each, TRAINED)).find((each) => each !== undefined && existsSync(each));
      if (trained === undefined) {
        const absent = { [TRAINED]: 'set CORPGRID_TEST_MODELS to the folder that contains it' };
        return { figures, ratios, targets: TARGETS, absent };
      }
      const fileOf = (weights: Variant | null): string => (weights === null ? trained : path.join(folder, `${weights}.gguf`));
      for (const variant of VARIANTS) await writeVariant(trained, fileOf(variant), variant);
      const options = { model: HASH, fileOf, note, share };
      const allowed = { farthestAllowed: ALIKE.farthest, likelihoodsAllowed: ALIKE.likelihoods };
      Object.assign(
        figures,
        allowed,
        await honestAnswers({ ...options, quick }),
        await measureForgeries({ ...options, weights: null, count: quick ? 6 : 300 }),
      );
      note('the same where a model in eight bits is asked for');
      const ofEightBits = await measureForgeries({ ...options, weights: 'eightBits', count: quick ? 4 : 300 });
      for (const [name, value] of Object.entries(ofEightBits)) figures[`${name}OfEightBits`] = value;
      return { figures, ratios, targets: TARGETS, absent: {} };
    } finally {
      await rm(folder, { recursive: true });
    }
  },
};
