import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { gzipSync } from 'node:zlib';

import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';

import { readFromAgent, readToAgent } from '#contract/agent/agent-link-readers.ts';
import { FromAgent, ToAgent } from '#contract/agent/agent-link.ts';
import { checkAdapter } from '#contract/gguf/gguf-adapter.ts';
import { BadGguf, type ByteSource } from '#contract/gguf/gguf-bytes.ts';
import { readGgufFrame } from '#contract/gguf/gguf-frame.ts';
import { parseGgufHeader } from '#contract/gguf/gguf-header.ts';
import { estimateModelMemory } from '#contract/gguf/memory-estimate.ts';
import { validateModule } from '#contract/wasm/wasm-module.ts';
import { isTooDeep } from '#contract/json-depth.ts';
import { answerGrammar, UnsupportedAnswer } from '#contract/inference/grammar/answer-grammar.ts';
import { GridError } from '#runtime/errors.ts';
import { checkDump, parseLine, readDump } from '#store/dump/dump-file.ts';
import { acceptedBy, corrupted, mutated, oddText, oddValue, toJson } from '#tests/support/fuzz.ts';
import { encodeGguf } from '#tests/support/gguf/gguf-writer.ts';
import { randomAdapter } from '#tests/support/gguf/tiny-adapter.ts';
import { tinyLlama } from '#tests/support/gguf/tiny-llama.ts';
import { temporaryFolder } from '#tests/support/temporary-folder.ts';

type ErrorClass = abstract new (...args: never[]) => Error;

/** The parser may accept the input or refuse it with its own error. Any other error fails the property. */
function acceptsOrRefuses(refusal: ErrorClass, parse: () => unknown): void {
  try {
    parse();
  } catch (error) {
    if (!(error instanceof refusal)) throw error;
  }
}

function sourceOf(bytes: Uint8Array): ByteSource {
  return {
    size: bytes.length,
    read(into, position) {
      const piece = bytes.subarray(position, position + into.length);
      into.set(piece);
      return piece.length;
    },
  };
}

const TYPES = ['object', 'array', 'string', 'integer', 'number', 'boolean', 'null'];
const PATTERN_PARTS = 'a 0 . * + ? | ( ) (?: (?= [ ] [^ - ^ $ { } {2} {1,} {0,999} \\ \\d \\w \\b \\1 \\u \\u{ \\p{L} \\x4 😀'.split(' ');
const BOUNDS = 'minimum maximum exclusiveMinimum exclusiveMaximum multipleOf minLength maxLength minItems maxItems minProperties'.split(
  ' ',
);

/** JSON schemas whose keywords are combined freely, and now and then have a value of the wrong type. */
const { schema: anySchema } = fc.letrec<{ schema: unknown }>((tie) => {
  const inner = tie('schema');
  const name = fc.oneof(fc.constantFrom('a', 'b'), oddText);
  const keyword = (names: readonly string[], value: fc.Arbitrary<unknown>) =>
    fc.tuple(fc.constantFrom(...names), fc.oneof({ weight: 9, arbitrary: value }, oddValue));
  const flat = [
    keyword(['type'], fc.oneof(fc.constantFrom(...TYPES), fc.subarray(TYPES))),
    keyword(BOUNDS, fc.constantFrom(0, 1, 3, -2.5, 0.1, 2_001, 1e15, 1e308)),
    keyword(
      ['pattern'],
      fc.array(fc.constantFrom(...PATTERN_PARTS), { maxLength: 8 }).map((parts) => parts.join('')),
    ),
    keyword(['format'], fc.constantFrom('date', 'uuid', 'email')),
    keyword(['const', 'default', 'nullable', '__proto__', 'constructor', 'toString'], oddValue),
    keyword(['enum', 'required'], fc.array(fc.oneof(name, oddValue), { maxLength: 3 })),
    keyword(['$ref'], fc.constantFrom('#', '#/$defs/a', '#/properties/a', '#/%', '#/__proto__', '#/anyOf/0')),
  ];
  const deep = [
    keyword(['items', 'additionalProperties', 'not', 'propertyNames'], inner),
    keyword(['anyOf', 'oneOf', 'allOf', 'prefixItems'], fc.array(inner, { maxLength: 3 })),
    keyword(['properties', '$defs', 'patternProperties'], fc.dictionary(name, inner, { maxKeys: 3 })),
  ];
  const objectOf = (keywords: typeof flat) =>
    fc.array(fc.oneof(...keywords), { maxLength: 4 }).map((entries) => Object.fromEntries(entries));
  return { schema: fc.oneof({ maxDepth: 3 }, objectOf(flat), { weight: 3, arbitrary: objectOf([...flat, ...deep, ...deep]) }) };
});

export function parsersSuite(numRuns: number): void {
  describe('on damaged input', () => {
    it('the GGUF parser returns a usable header or refuses the model', async () => {
      const model = encodeGguf(tinyLlama());
      const property = fc.property(fc.oneof(corrupted(model, 700), corrupted(model, 12_000)), (bytes) =>
        acceptsOrRefuses(BadGguf, () => {
          expect(estimateModelMemory(parseGgufHeader(sourceOf(bytes)), { contextSize: 64, sequences: 1 })).toBeGreaterThan(0);
        }),
      );
      await fc.assert(property, { numRuns, endOnFailure: true });
    });

    it('the GGUF parser accepts or refuses an adapter', async () => {
      const base = readGgufFrame(sourceOf(encodeGguf(tinyLlama())));
      const adapter = encodeGguf(randomAdapter([{ name: 'blk.0.attn_q.weight', shape: [64, 64] }]));
      expect(() => checkAdapter(readGgufFrame(sourceOf(adapter)), base)).not.toThrow();
      const property = fc.property(corrupted(adapter, 400), (bytes) =>
        acceptsOrRefuses(BadGguf, () => checkAdapter(readGgufFrame(sourceOf(bytes)), base)),
      );
      await fc.assert(property, { numRuns, endOnFailure: true });
    });

    it('the WebAssembly parser returns a valid module or a reason', async () => {
      const module = readFileSync(path.join(import.meta.dirname, '../../../examples/word-count/word-count.wasm'));
      const property = fc.property(fc.oneof(corrupted(module, 400), corrupted(module)), (bytes) => {
        const verdict = validateModule(bytes, { memoryMiB: 256 });
        expect(verdict.ok ? WebAssembly.validate(verdict.module) : verdict.reason !== '').toBe(true);
      });
      await fc.assert(property, { numRuns });
    });

    it('the export reader returns the lines that were written or BAD_EXPORT', async () => {
      const file = path.join(await temporaryFolder('parsers'), 'grid.export');
      const header = { format: 'corpgrid export', version: 1, gridKey: 'ab'.repeat(32), at: 1, schema: ['first'], objects: 'included' };
      const sealed = (head: unknown, table: unknown): Buffer => {
        const text = `H ${toJson(head)}\nT ${toJson(table)}\n`;
        return Buffer.from(`${text}E ${JSON.stringify({ lines: 2, sha256: createHash('sha256').update(text).digest('hex') })}\n`);
      };
      const whole = sealed(header, 'jobs');
      const files = fc.oneof(
        corrupted(gzipSync(whole)),
        corrupted(whole).map((bytes) => gzipSync(bytes)),
        mutated(header).map((head) => gzipSync(sealed(head, 'jobs'))),
        oddValue.filter((table) => typeof table !== 'string').map((table) => gzipSync(sealed(header, table))),
      );
      async function read(): Promise<string[]> {
        await checkDump(file);
        return (await Array.fromAsync(readDump(file))).map(({ json }) => parseLine(z.string(), json));
      }
      const property = fc.property(files, async (bytes) => {
        writeFileSync(file, bytes);
        const outcome = await read().catch((error: unknown) => (error instanceof GridError ? error.code : error));
        expect([['jobs'], 'BAD_EXPORT']).toContainEqual(outcome);
      });
      await fc.assert(property, { numRuns });
    });

    it('the grammar compiler returns a grammar or refuses the schema', async () => {
      const withinLimit = anySchema.map((schema): unknown => JSON.parse(toJson(schema))).filter((schema) => !isTooDeep(schema));
      const property = fc.property(withinLimit, fc.boolean(), (schema, isStrict) =>
        acceptsOrRefuses(UnsupportedAnswer, () => expect(answerGrammar({ schema, isStrict, toolSchemas: [] })).toContain('root ::=')),
      );
      await fc.assert(property, { numRuns: 5 * numRuns });
    });

    it.each([
      ['the coordinator', FromAgent, readFromAgent],
      ['an agent', ToAgent, readToAgent],
    ] as const)('%s reads a link message exactly when its schema accepts it', async (_reader, schema, read) => {
      const messages = fc.oneof(...schema.options.map((option) => acceptedBy(option))).chain((message) => mutated(message));
      const property = fc.property(messages, (message) => {
        const { success, data } = schema.safeParse(message);
        if (success) expect(read(message)).toEqual(data);
        else expect(() => read(message)).toThrow(z.ZodError);
      });
      await fc.assert(property, { numRuns });
    });
  });
}
