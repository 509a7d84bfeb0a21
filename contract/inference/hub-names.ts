const WITH_HOST = /^(?:hf|huggingface)\.co\/(.+)$/i;
const REPOSITORY = /^\w[\w.-]*\/[\w.-]+(?<!\.gguf|\.safetensors)(?::[\w.-]+)?(?:@.+)?$/i;

/** Turns `OWNER/REPOSITORY` and Ollama's `hf.co/OWNER/REPOSITORY:QUANT` into sources with a scheme. Any other text stays as it is. */
export function withHubScheme(text: string): string {
  const path = WITH_HOST.exec(text)?.[1];
  if (REPOSITORY.test(path ?? text)) return `hf:${path ?? text}`;
  return path === undefined ? text : `https://${text}`;
}

/** The advice for a name of Ollama's library, such as `qwen3:0.6b`; undefined for any other text. */
export function libraryNameFix(text: string): string | undefined {
  const name = /^(?!hf:)([a-z][a-z\d.-]+)(?<!\.gguf|\.safetensors)(?::[\w.-]+)?$/.exec(text)?.[1];
  if (name === undefined) return undefined;
  return `the grid does not pull from Ollama’s library; find the model at https://huggingface.co/models?library=gguf&search=${name} and give its OWNER/REPOSITORY, or give the path of a local model`;
}
