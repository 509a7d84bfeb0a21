import { execFile } from 'node:child_process';
import { readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { promisify } from 'node:util';

import { expect, it, onTestFinished } from 'vitest';

import { endWithoutLeak, untilPresent } from '#tests/faults/grid-under-test.ts';
import { startGrid } from '#tests/support/grid.ts';
import { hubFolder, hubModel, SMOL } from '#tests/support/hub-models.ts';

import { newKey } from '../gateway/visitors.ts';

const PYTHON = process.env['CORPGRID_LM_EVAL_PYTHON'] ?? 'python3';

/** The first choice is right. */
const QUESTIONS = [
  ['What is the capital of France?', 'Paris', 'Madrid', 'Rome'],
  ['Which animal barks?', 'A dog', 'A goldfish', 'A horse'],
  ['What do bees make?', 'Honey', 'Milk', 'Wool'],
  ['What is 17 times 3?', '51', '41', '57'],
  ['Which planet is closest to the sun?', 'Mercury', 'Earth', 'Mars'],
  ['What does water become when it freezes?', 'Ice', 'Steam', 'Sand'],
  ['Which is heavier, a ton of iron or a ton of straw?', 'They weigh the same.', 'The iron.', 'The straw.'],
  ['Wie heißt die Hauptstadt von Österreich?', 'Wien', 'Zürich', 'München'],
  ['How many legs does a spider have?', 'Eight', 'Four', 'Six'],
  ['Which word is the opposite of "early"?', 'late', 'soon', 'quick'],
  ['What is the chemical symbol of gold?', 'Au', 'Ag', 'Go'],
  ['Say hello.', 'Hello! How can I help you today?', 'Goodbye.', 'No.'],
];

/** Writes the accuracy, and for each choice its log-likelihood and whether it is the greedy completion. */
const PROGRAM = `
import json, sys, lm_eval
from lm_eval.tasks import TaskManager
data, output, backends = sys.argv[1], sys.argv[2], json.loads(sys.argv[3])
task = {
    "task": "questions", "dataset_path": "json", "dataset_kwargs": {"data_files": {"test": data}}, "test_split": "test",
    "output_type": "multiple_choice", "doc_to_text": "Question: {{question}}\\nAnswer:", "doc_to_choice": "choices", "doc_to_target": "label",
    "metric_list": [{"metric": "acc"}, {"metric": "acc_norm"}],
}
scores = {}
for name, args in backends.items():
    run = lm_eval.simple_evaluate(
        name, args, tasks=[dict(task)], batch_size=4, device="cpu", bootstrap_iters=0, task_manager=TaskManager(include_defaults=False))
    result = run["results"]["questions"]
    choices = [choice for sample in run["samples"]["questions"] for choice in sample["filtered_resps"]]
    scores[name] = {"accuracy": [result["acc,none"], result["acc_norm,none"]], "choices": choices}
json.dump(scores, open(output, "w"))
`;

interface Score {
  readonly accuracy: [plain: number, byLength: number];
  readonly choices: [logLikelihood: number, isGreedy: boolean][];
}

it('lm-evaluation-harness gives the same score through the grid as with its own back end', { timeout: 900_000 }, async () => {
  const [folder, file] = [await hubFolder(SMOL), await hubModel(SMOL, 'F32')];
  const grid = await startGrid();
  onTestFinished(() => endWithoutLeak(grid));
  const { device } = await grid.startAgent('one', { slots: 0, models: [file], contextSize: 2_048, threads: 1 });
  await untilPresent(grid, [device]);
  const { key } = await newKey(grid, 'harness');

  const [data, output] = [path.join(grid.folder, 'questions.jsonl'), path.join(grid.folder, 'scores.json')];
  await writeFile(data, QUESTIONS.map(([question, ...choices]) => JSON.stringify({ question, choices, label: 0 })).join('\n'));
  const served = { model: path.basename(file, '.gguf'), base_url: `${grid.url}/v1/completions`, tokenizer: folder };
  const backends = { hf: { pretrained: folder, dtype: 'float32' }, 'local-completions': { ...served, tokenizer_backend: 'huggingface' } };
  const env = { ...process.env, OPENAI_API_KEY: key, HF_HOME: path.join(grid.folder, 'cache'), HF_HUB_OFFLINE: '1' };
  await promisify(execFile)(PYTHON, ['-c', PROGRAM, data, output, JSON.stringify(backends)], { env });

  const { hf: own, 'local-completions': ours } = JSON.parse(await readFile(output, 'utf8')) as Record<keyof typeof backends, Score>;
  expect(own.choices).toHaveLength(3 * QUESTIONS.length);
  expect(own.accuracy[0]).toBeGreaterThan(1 / 3);
  expect(ours.accuracy).toEqual(own.accuracy);
  expect(ours.choices).toEqual(own.choices.map(([logLikelihood, isGreedy]) => [expect.closeTo(logLikelihood, 1), isGreedy]));
});
