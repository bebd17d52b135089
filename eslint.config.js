import tseslint from 'typescript-eslint'

export default tseslint.config(
  { ignores: ['dist', 'build', 'node_modules', 'src/store/etcd/etcd_pb.ts'] },
  {
    files: ['src/**/*.{ts,tsx}', 'test/**/*.ts', 'deploy/**/*.ts'],
    extends: [tseslint.configs.strictTypeChecked],
    languageOptions: { parserOptions: { project: './test/tsconfig.json' } },
    rules: {
      '@typescript-eslint/restrict-template-expressions': [
        'error',
        { allowNumber: true, allowBoolean: true },
      ],
      '@typescript-eslint/no-confusing-void-expression': ['error', { ignoreArrowShorthand: true }],
      '@typescript-eslint/no-unused-vars': ['error', { argsIgnorePattern: '^_' }],
      'no-console': 'error',
    },
  },
  {
    // The page runs in browsers.
    files: ['src/admin/ui/**/*.{ts,tsx}'],
    languageOptions: { parserOptions: { project: './src/admin/ui/tsconfig.json' } },
  },
  {
    // node:test's describe/test return promises that the runner itself awaits.
    files: ['test/**/*.ts'],
    rules: {
      // Tests watch values that callbacks change, and take methods off objects to replace them.
      '@typescript-eslint/no-unnecessary-condition': 'off',
      '@typescript-eslint/unbound-method': 'off',
      '@typescript-eslint/require-await': 'off',
      '@typescript-eslint/no-invalid-void-type': 'off',
      '@typescript-eslint/no-floating-promises': [
        'error',
        {
          allowForKnownSafeCalls: [
            { from: 'package', package: 'node:test', name: ['test', 'describe', 'it', 'suite'] },
          ],
        },
      ],
    },
  },
)
