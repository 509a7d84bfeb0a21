import type { ApiRequest } from './conversation.ts';

/** A request as a program. Each reads the API key from the environment, so that copied code contains no secret. */

export const LANGUAGES = [
  { value: 'curl', text: 'curl' },
  { value: 'python', text: 'Python' },
  { value: 'javascript', text: 'JavaScript' },
] as const;
export type Language = (typeof LANGUAGES)[number]['value'];

/** The client method of the `openai` packages, and the path to the result. They have none for reranking. */
const CALLS = {
  'chat/completions': ['chat.completions', 'choices[0].message.content'],
  completions: ['completions', 'choices[0].text'],
  embeddings: ['embeddings', 'data[0].embedding'],
} as const;
/** The Python client refuses keyword arguments that OpenAI's API lacks. */
const EXTENSIONS = new Set(['top_k', 'min_p', 'repetition_penalty']);

/** A request that uploads a recording. */
interface AudioRequest {
  readonly path: `audio/${'transcriptions' | 'translations'}`;
  readonly body: { readonly model?: string };
}
export type ShownRequest = ApiRequest | AudioRequest;

const isAudio = (request: ShownRequest): request is AudioRequest => request.path.startsWith('audio/');

export function requestCode(language: Language, request: ShownRequest, origin: string): string {
  const baseUrl = `${origin}/v1`;
  return isAudio(request) ? audioCode(language, request, baseUrl) : { curl, python, javascript }[language](request, baseUrl);
}

/** The code with a key in place of the variable, for the user who has just created that key. */
export function withKey(code: string, key: string): string {
  const inline = code.replace(/os\.environ\["CORPGRID_KEY"\]|process\.env\.CORPGRID_KEY/, () => JSON.stringify(key));
  return inline.replace('$CORPGRID_KEY', () => key).replace('import os\n', '');
}

const AUTHORIZATION = '-H "Authorization: Bearer $CORPGRID_KEY"';
const pythonStart = (baseUrl: string): string =>
  `import os\nfrom openai import OpenAI\n\nclient = OpenAI(base_url="${baseUrl}", api_key=os.environ["CORPGRID_KEY"])\n`;
const javascriptStart = (baseUrl: string): string =>
  `import OpenAI from "openai";\n\nconst client = new OpenAI({ baseURL: "${baseUrl}", apiKey: process.env.CORPGRID_KEY });\n`;

function audioCode(language: Language, { path, body: { model = '' } }: AudioRequest, baseUrl: string): string {
  const create = `client.${path.replace('/', '.')}.create`;
  const name = JSON.stringify(model);
  if (language === 'python')
    return `${pythonStart(baseUrl)}response = ${create}(model=${name}, file=open("meeting.mp3", "rb"))\nprint(response.text)`;
  if (language === 'javascript') {
    const call = `const response = await ${create}({ model: ${name}, file: createReadStream("meeting.mp3") });`;
    return `import { createReadStream } from "node:fs";\n${javascriptStart(baseUrl)}${call}\nconsole.log(response.text);`;
  }
  const fields = [`--form-string 'model=${model.replaceAll("'", String.raw`'\''`)}'`, '-F file=@meeting.mp3'];
  return [`curl '${baseUrl}/${path}'`, AUTHORIZATION, ...fields].join(' \\\n  ');
}

/** Strings, finite numbers, arrays and objects have the same syntax in JSON, Python and JavaScript. */
function literal(value: unknown, indent: number, depth = 0): string {
  return JSON.stringify(value, null, indent).replaceAll('\n', `\n${' '.repeat(indent * depth)}`);
}

function curl({ path, body }: ApiRequest, baseUrl: string): string {
  // An apostrophe would end the shell's quotes.
  const json = literal(body, 2, 1).replaceAll("'", '\\u0027');
  const headers = [AUTHORIZATION, "-H 'Content-Type: application/json'"];
  return [`curl '${baseUrl}/${path}'`, ...headers, `-d '${json}'`].join(' \\\n  ');
}

function python({ path, body }: ApiRequest, baseUrl: string): string {
  const start = pythonStart(baseUrl);
  if (path === 'rerank') return `${start}print(client.post("/rerank", cast_to=object, body=${literal(body, 4)}))`;
  const [method, result] = CALLS[path];
  const fields = Object.entries(body);
  const extra = fields.filter(([name]) => EXTENSIONS.has(name));
  const named = [
    ...fields.filter(([name]) => !EXTENSIONS.has(name)),
    ...(extra.length > 0 ? [['extra_body', Object.fromEntries(extra)] as const] : []),
  ];
  const lines = named.map(([name, value]) => `    ${name}=${literal(value, 4, 1)},\n`);
  return `${start}response = client.${method}.create(\n${lines.join('')})\nprint(response.${result})`;
}

function javascript({ path, body }: ApiRequest, baseUrl: string): string {
  const start = javascriptStart(baseUrl);
  if (path === 'rerank') return `${start}console.log(await client.post("/rerank", { body: ${literal(body, 2)} }));`;
  const [method, result] = CALLS[path];
  return `${start}const response = await client.${method}.create(${literal(body, 2)});\nconsole.log(response.${result});`;
}
