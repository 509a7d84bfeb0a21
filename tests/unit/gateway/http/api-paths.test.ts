import { describe, expect, it } from 'vitest';

import { routedUrl } from '#gateway/http/api-paths.ts';

describe('the routed URL', () => {
  it.each([
    ['/chat/completions', '/v1/chat/completions'],
    ['/v1/models/', '/v1/models'],
    ['/v1/models/owner/name/?a=b/', '/v1/models/owner/name?a=b/'],
    ['/v1//embeddings', '/v1/embeddings'],
    ['//v1/responses', '/v1/responses'],
    ['/v1/v1/messages?beta=true', '/v1/messages?beta=true'],
    ['/tokenize', '/v1/tokenize'],
    ['/v2/rerank', '/v1/rerank'],
    ['/v1/reranking?a=b', '/v1/rerank?a=b'],
  ])('of %s is %s', (url, routed) => {
    expect(routedUrl({ url, method: 'POST', headers: {} })).toBe(routed);
  });

  it.each(['/', '/v1/chat/completions', '/api/models/', '/models.js', '/jobs', '/objects/files/', '/v1/other/'])(
    'of %s is unchanged',
    (url) => {
      expect(routedUrl({ url, method: 'GET', headers: {} })).toBe(url);
    },
  );

  it('of /models is the page for a browser and the list for a client', () => {
    const routed = (accept: string): string => routedUrl({ url: '/models', method: 'GET', headers: { accept } });
    expect(['text/html,*/*;q=0.8', 'application/json', '*/*'].map(routed)).toEqual(['/models', '/v1/models', '/v1/models']);
  });
});
