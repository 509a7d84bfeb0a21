import { expect, it } from 'vitest';

import { accessibilityViolations } from '#tests/support/browser.ts';
import { inventModel } from '#tests/support/invented-models.ts';

import { beginStory, describePages } from './pages-under-test.ts';
import { models, usage } from './ui-scenes.ts';

describePages('the pages of models', (pages) => {
  const { serve, go } = pages;

  it('ask a model, and show its words and what to tell a program', async () => {
    await serve({ models });
    const page = await go('/models?model=too-large');
    await page.getByRole('heading', { name: 'Ask too-large' }).waitFor();
    await page.getByRole('link', { name: 'qwen2.5-0.5b-instruct' }).click();
    await page.getByLabel('Your question').fill('Tell me a story');
    await page.keyboard.press('Enter');
    await page.getByText('Once upon a time.').waitFor();
    await page.getByText(/^4 tokens in /).waitFor();
    await page.getByText(`${pages.grid.url}/v1`, { exact: true }).waitFor();
    // The key is copied with the command, and not shown.
    expect(await page.locator('main').innerText()).not.toContain(pages.grid.key);
  });

  it('go on with a conversation: each question was the first one', async () => {
    await serve({ models });
    const page = await go('/models');
    await page.getByText('System prompt').first().click();
    await page.getByLabel('System prompt').fill('Be brief');
    const question = page.getByLabel('Your question');
    await question.fill('One');
    await question.press('Shift+Enter');
    await question.pressSequentially('more');
    await question.press('Enter');
    await page.getByText(/^4 tokens in /).waitFor();
    expect(await question.inputValue()).toBe('');
    await question.fill('And then?');
    await question.press('Enter');
    await page.getByText('Once upon a time.').nth(1).waitFor();
    expect(await accessibilityViolations(page)).toEqual([]);
    const system = { role: 'system', content: 'Be brief' };
    const first = { role: 'user', content: 'One\nmore' };
    expect(pages.grid.questions).toMatchObject([
      { messages: [system, first] },
      { messages: [system, first, { role: 'assistant', content: 'Once upon a time.' }, { role: 'user', content: 'And then?' }] },
    ]);
    await page.getByRole('link', { name: 'too-large' }).click();
    await page.getByRole('heading', { name: 'Ask too-large' }).waitFor();
    expect(await page.getByText('And then?').count()).toBe(0);
    await page.getByRole('link', { name: 'qwen2.5-0.5b-instruct' }).click();
    await page.getByText('And then?').waitFor();
    await page.getByRole('button', { name: 'New conversation' }).click();
    expect(await page.getByText('And then?').count()).toBe(0);
  });

  it('keep a conversation while somebody looks at another page: it was gone when he came back', async () => {
    await serve({ models });
    const page = await go('/models');
    await page.getByText('System prompt').first().click();
    await page.getByLabel('System prompt').fill('Be brief');
    const question = page.getByLabel('Your question');
    await question.fill('Tell me a story');
    await question.press('Enter');
    await page.getByText(/^4 tokens in /).waitFor();
    await question.fill('And then?');
    await page.getByRole('link', { name: 'Jobs', exact: true }).click();
    await page.getByRole('heading', { name: 'No jobs yet' }).waitFor();
    await page.goBack();
    await page.getByText('Once upon a time.').waitFor();
    expect(await question.inputValue()).toBe('And then?');
    await question.press('Enter');
    await page.getByText('Once upon a time.').nth(1).waitFor();
    expect(pages.grid.questions.at(-1)).toMatchObject({
      messages: [{ content: 'Be brief' }, { content: 'Tell me a story' }, { content: 'Once upon a time.' }, { content: 'And then?' }],
    });
  });

  it('say that a model is loaded first, and keep a question that was left before its answer began', async () => {
    await serve({ models: [inventModel('alpha')] });
    const page = await go('/models');
    // An answer that never begins.
    await page.route('**/v1/chat/completions', () => {});
    await page.getByLabel('Your question').fill('Tell me a story');
    await page.keyboard.press('Enter');
    await page.getByText('No device has this model in memory yet.').waitFor();
    await page.getByRole('link', { name: 'Jobs', exact: true }).click();
    await page.getByRole('heading', { name: 'No jobs yet' }).waitFor();
    await page.goBack();
    await page.getByRole('heading', { name: 'Ask alpha' }).waitFor();
    expect(await page.getByLabel('Your question').inputValue()).toBe('Tell me a story');
  });

  it('copy an answer', async () => {
    await serve({ models });
    const page = await go('/models');
    await page.getByLabel('Your question').fill('Tell me a story');
    await page.keyboard.press('Enter');
    await page.getByRole('button', { name: 'Copy this answer' }).click();
    await page.getByRole('log').getByText('Copied').waitFor();
  });

  it('stop an answer, and keep what was said of it', async () => {
    await serve({ models });
    const page = await go('/models');
    const goOn = pages.grid.hush();
    await beginStory(page);
    await page.getByRole('button', { name: 'Stop' }).click();
    await page.getByText('stopped', { exact: true }).waitFor();
    await page.getByText('Once', { exact: true }).waitFor();
    goOn();
  });

  it('show what models were used for, by the names of keys, and each month at its own address', async () => {
    await serve({ usage });
    const page = await go('/usage?month=2026-11');
    await page.getByRole('row', { name: /my-app physics qwen\S+ 12 3,400 1,200 4,600/ }).waitFor();
    await page.getByRole('row', { name: /completion audits by the grid/ }).waitFor();
    await page.getByRole('row', { name: /^All 13 3,700 1,200 4,900/ }).waitFor();
    await page.getByRole('link', { name: 'November 2026', exact: true }).waitFor();
    await page.getByRole('heading', { name: 'Usage' }).press('g');
    await page.keyboard.press('m');
    await page.getByRole('heading', { name: 'Models', exact: true }).waitFor();
  });

  it('show what a model thinks apart from what it says', async () => {
    await serve({ models, thoughts: 'A story, then.' });
    const page = await go('/models');
    await page.getByLabel('Your question').fill('Tell me a story');
    await page.keyboard.press('Enter');
    await page.getByText(/^4 tokens in /).waitFor();
    expect(await page.getByRole('log').innerText()).not.toContain('A story, then.');
    await page.getByText('Reasoning', { exact: true }).click();
    await page.getByText('A story, then.').waitFor();
    expect(await accessibilityViolations(page)).toEqual([]);
  });

  it('say where an answer was cut off', async () => {
    await serve({ models, cutsAnswers: true });
    const page = await go('/models');
    await page.getByLabel('Your question').fill('Tell me a story');
    await page.keyboard.press('Enter');
    await page.getByText('The answer was cut off here, after 4 tokens.').waitFor();
    expect(await accessibilityViolations(page)).toEqual([]);
  });

  it('do not mix two answers when Enter is pressed during the first', async () => {
    await serve({ models });
    const page = await go('/models');
    const goOn = pages.grid.hush();
    await beginStory(page);
    await page.keyboard.type('And then?');
    await page.keyboard.press('Enter');
    goOn();
    await page.getByText(/^4 tokens in /).waitFor();
    await page.getByText('Once upon a time.', { exact: true }).waitFor();
    expect(pages.grid.asked.filter((what) => what.startsWith('POST'))).toHaveLength(1);
  });

  it('keep question and answer when another model is loaded and the asked one unloaded', async () => {
    const replicas = [{ device: 'okafor-thinkpad', state: 'ready', memoryBytes: 1, engine: null, active: 0 }];
    await serve({ models: [inventModel('alpha'), inventModel('beta', { replicas })] });
    const page = await go('/models');
    const goOn = pages.grid.hush();
    await page.getByRole('heading', { name: 'Ask beta' }).waitFor();
    await beginStory(page);
    pages.grid.setModels([inventModel('alpha', { replicas }), inventModel('beta')]);
    await page.getByRole('row', { name: /alpha.*ready on 1 device/ }).waitFor();
    goOn();
    await page.getByText('Once upon a time.', { exact: true }).waitFor();
    expect(await page.getByRole('log').innerText()).toContain('Tell me a story');
  });

  it('do not say that a model loads when it is asked where it failed to load', async () => {
    const replicas = [{ device: 'okafor-thinkpad', state: 'failed', memoryBytes: 0, engine: null, active: 0 }];
    await serve({ models: [inventModel('broken', { replicas })] });
    const page = await go('/models');
    await page.getByRole('row', { name: /broken.*could not be loaded/ }).waitFor();
  });
});
