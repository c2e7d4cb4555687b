#!/bin/sh
printf 'Content-Type: text/plain\r\n\r\n'
echo "You are visitor $(wget -qO- http://127.0.0.1:8081/)."
