import { describe, expect, it } from 'vitest';

import { hubOf, parseModelSource } from '#actors/model-download/model-source.ts';

describe('the source of a model', () => {
  it('parses the name of a file on a hub, with its revision and folders', () => {
    expect(parseModelSource('hf:Qwen/Qwen3-8B-GGUF/Qwen3-8B-Q4_K_M.gguf')).toEqual({
      text: 'hf:Qwen/Qwen3-8B-GGUF/Qwen3-8B-Q4_K_M.gguf',
      url: 'https://huggingface.co/Qwen/Qwen3-8B-GGUF/resolve/main/Qwen3-8B-Q4_K_M.gguf',
      name: 'Qwen3-8B-Q4_K_M',
    });
    expect(parseModelSource('hf:a/b/q8/x.gguf@v1.2', 'http://mirror:8080').url).toBe('http://mirror:8080/a/b/resolve/v1.2/q8/x.gguf');
  });

  it.each([
    ['hf:Qwen/Qwen3-8B-GGUF', { repository: 'Qwen/Qwen3-8B-GGUF', revision: 'main', quantization: undefined, name: 'Qwen3-8B' }],
    ['hf:a/b:Q8_0@refs/pr/1', { repository: 'a/b', revision: 'refs/pr/1', quantization: 'Q8_0', name: 'b:Q8_0' }],
    ['a/b', { text: 'hf:a/b', repository: 'a/b', name: 'b' }],
    ['hf.co/a/b-GGUF:Q8_0', { text: 'hf:a/b-GGUF:Q8_0', quantization: 'Q8_0', name: 'b:Q8_0' }],
    ['huggingface.co/a/b/blob/main/x.gguf', { url: 'https://huggingface.co/a/b/resolve/main/x.gguf' }],
    ['https://hf.co/a/b/tree/v1', { hubUrl: 'https://huggingface.co', repository: 'a/b', revision: 'v1' }],
    ['hf:a/b/x-00001-of-00003.gguf@refs/pr/1', { url: expect.stringContaining('/a/b/resolve/refs%2Fpr%2F1/x-00001'), name: 'x' }],
    ['https://huggingface.co/a/b/blob/main/blob/x.gguf', { url: 'https://huggingface.co/a/b/resolve/main/blob/x.gguf' }],
    ['https://files.example/a/b/blob/main/x.gguf', { url: 'https://files.example/a/b/blob/main/x.gguf' }],
  ])('reads %s', (text, source) => {
    expect(parseModelSource(text)).toMatchObject(source);
  });

  it('takes an empty HF_ENDPOINT as unset, ignores its trailing slash, and names it when it is invalid', () => {
    expect([hubOf('', ''), hubOf('http://mirror/hf/').url]).toEqual([{ url: 'https://huggingface.co' }, 'http://mirror/hf']);
    expect(() => parseModelSource('hf:a/b', hubOf('mirror.example').url)).toThrow('HF_ENDPOINT');
  });

  it('parses a URL', () => {
    expect(parseModelSource('https://files.example/models/tiny.Q8_0.gguf?x=1')).toMatchObject({
      url: 'https://files.example/models/tiny.Q8_0.gguf?x=1',
      name: 'tiny.Q8_0',
    });
  });

  it.each([
    'tiny',
    'hf:a',
    './b',
    'models/b.gguf',
    'hf:a/b/c.safetensors',
    'hf:a/../c.gguf',
    'hf:a/b/../../../etc/x.gguf',
    'hf:a/b/c.gguf@main@x',
    'hf:a/b/c.gguf@../main',
    'hf:a//c.gguf',
    'file:///etc/model.gguf',
    'https://a/%ff.gguf',
    'hf:a/b:',
    'ftp://a/b.gguf',
    'https://a/b.bin',
    'https://a/a%20b.gguf',
    'https://me:secret@a/b.gguf',
  ])('refuses %s and lists the supported forms', (text) => {
    expect(() => parseModelSource(text)).toThrow(expect.objectContaining({ code: 'BAD_REQUEST', path: 'source' }));
  });

  it('says where to find a model of Ollama’s library', () => {
    expect(() => parseModelSource('qwen3:0.6b')).toThrow(expect.objectContaining({ fix: expect.stringContaining('search=qwen3 ') }));
  });

  it('does not echo a password', () => {
    expect(() => parseModelSource('https://me:secret@a/b.gguf')).not.toThrow(/secret/);
  });
});
