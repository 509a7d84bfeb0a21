import { Composer, type CST, type Document, isScalar, Lexer, type LineCounter, Parser, visit, YAMLParseError } from 'yaml';

import { MAX_JSON_DEPTH } from '#contract/json-depth.ts';

import { lineError } from './read-lines.ts';

/**
 * Parses one YAML document in linear time. The library's `parseDocument` has no limit on nesting, and compares each key with all others.
 * Syntax errors are in the document's `errors`.
 *
 * @throws GridError BAD_SPEC if it is nested too deeply
 */
export function parseYaml(text: string, name: string, lineCounter: LineCounter): Document {
  function* tokens(): Generator<CST.Token> {
    const parser = new Parser(lineCounter.addNewLine);
    lineCounter.addNewLine(0);
    for (const lexeme of new Lexer().lex(text)) {
      yield* parser.next(lexeme);
      // The stack also holds the document and a scalar.
      if (parser.stack.length <= MAX_JSON_DEPTH + 2) continue;
      const problem = `is nested deeper than the limit of ${MAX_JSON_DEPTH} levels`;
      throw lineError(name, lineCounter.linePos(parser.offset).line, problem, 'close the brackets that are open, or flatten it');
    }
    yield* parser.end();
  }

  const [document, second] = new Composer({ merge: true, uniqueKeys: false, logLevel: 'error' }).compose(tokens(), true, text.length);
  if (document === undefined) throw new Error('the YAML library returned no document');
  if (second !== undefined) {
    document.errors.push(new YAMLParseError([second.range[0], second.range[1]], 'MULTIPLE_DOCS', 'it has more than one document'));
  }
  visit(document, {
    Map(_key, { items }) {
      const seen = new Set<unknown>();
      for (const { key } of items) {
        if (!isScalar(key)) continue;
        const at = key.range?.[0] ?? 0;
        if (seen.has(key.value)) document.errors.push(new YAMLParseError([at, at + 1], 'DUPLICATE_KEY', 'Map keys must be unique'));
        seen.add(key.value);
      }
    },
  });
  return document;
}
