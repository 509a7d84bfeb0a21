import './app/no-eval.ts';
import './app/fonts.css';
import './app/tokens.css';
import './app/base.css';
import './app/shared.css';

import { mount } from 'svelte';

import App from './app/App.svelte';
import { keepPageInert } from './app/inert-page.ts';

const target = document.getElementById('app');
if (!target) throw new Error('index.html has no element with the id "app"');
keepPageInert(document.documentElement);
mount(App, { target });
