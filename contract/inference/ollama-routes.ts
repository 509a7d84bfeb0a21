/** The routes of Ollama's API. They share `/api` with the grid's REST API. */

const OLLAMA_MODEL_LISTS = ['GET /api/version', 'GET /api/tags', 'GET /api/ps', 'POST /api/show', 'POST /api/pull'];
export const OLLAMA_ROUTES = [...OLLAMA_MODEL_LISTS, 'POST /api/chat', 'POST /api/generate', 'POST /api/embed', 'POST /api/embeddings'];

/** Whether one of these routes has the URL's path, for any method. */
export function isServedOllamaUrl(url: string): boolean {
  const [path] = url.split('?', 1);
  return OLLAMA_ROUTES.some((route) => route.split(' ')[1] === path);
}
