import { execFile } from 'node:child_process';
import { globSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';

import { ONNX_FILES } from '#contract/gguf/gguf-onnx.ts';

import { hubFolder, once } from './hub-models.ts';
import { referencePython } from './reference-python.ts';

/** Trained encoders with ONNX graphs. A mirror of the hub may leave those out, so they are exported here. */

export const MINILM = 'sentence-transformers/all-MiniLM-L6-v2';

const EXPORT = `
import sys, torch, transformers
folder, target = sys.argv[1:]
scores = transformers.AutoConfig.from_pretrained(folder).architectures[0].endswith("Classification")
model = (transformers.AutoModelForSequenceClassification if scores else transformers.AutoModel).from_pretrained(folder, attn_implementation="eager")
names = ["input_ids", "attention_mask"] + ["token_type_ids"] * (model.config.model_type == "bert")
sample = tuple(torch.ones(2, 8, dtype=torch.long) for _ in names)
torch.onnx.export(model, sample, target, input_names=names, output_names=["logits" if scores else "last_hidden_state"],
    dynamic_axes={name: {0: "batch", 1: "length"} for name in names}, opset_version=14, dynamo=False)
`;

/** The path of a model's 32-bit graph. That of `MINILM` is a published one, and needs no Python. */
export async function onnxGraph(repository: string): Promise<string> {
  if (repository === MINILM) return path.join(await hubFolder('Xenova/all-MiniLM-L6-v2', [ONNX_FILES.graph]), ONNX_FILES.graph);
  const folder = await hubFolder(repository);
  return once(`${folder}.onnx`, async (draft) => {
    const target = path.join(draft, 'model.onnx');
    await promisify(execFile)(referencePython(), ['-c', EXPORT, folder, target]);
    return target;
  });
}

/** The files of a repository with its graph, for `startHubDouble`. */
export async function onnxRepository(repository: string): Promise<Record<string, Uint8Array>> {
  const folder = await hubFolder(repository);
  const files = globSync('**/*.*', { cwd: folder }).map((name) => [name, readFileSync(path.join(folder, name))] as const);
  return { ...Object.fromEntries(files), [ONNX_FILES.graph]: readFileSync(await onnxGraph(repository)) };
}
