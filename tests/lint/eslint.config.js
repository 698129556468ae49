// The ESLint rules of `cargo xtask audit`. Patterns are relative to the repository root.
'use strict';

const js = require('@eslint/js');
const globals = require('globals');

module.exports = [
  js.configs.recommended,
  { ignores: ['crates/**'], languageOptions: { globals: globals.node } },
  { files: ['**/*.js'], languageOptions: { sourceType: 'commonjs' } },
  // Playwright runs callbacks in the page.
  { files: ['crates/**', 'tests/console/**'], languageOptions: { globals: globals.browser } },
  {
    // The server concatenates the console's scripts, so they share one scope. The type checker finds undefined names.
    files: ['crates/**/*.js'],
    languageOptions: { sourceType: 'script' },
    rules: { 'no-undef': 'off', 'no-unused-vars': ['error', { vars: 'local' }] },
  },
];
